/** The part of cli-progress that the examples use. The package has no types. */
declare module "cli-progress" {
  interface Options {
    readonly format: string;
    readonly stream: NodeJS.WritableStream;
    readonly noTTYOutput?: boolean;
    readonly notTTYSchedule?: number;
    readonly hideCursor: boolean;
  }

  type Payload = Readonly<Record<string, string | number>>;

  interface Bar {
    setTotal(total: number): void;
    update(value: number, payload?: Payload): void;
  }

  export class MultiBar {
    constructor(options: Options);
    create(total: number, start: number, payload: Payload): Bar;
    /** Writes above the bars at their next update. `text` must end with a line feed. */
    log(text: string): void;
    stop(): void;
  }
}
