/** That of fauxqs, which finds a dead-letter queue by its ARN. */
export const ACCOUNT = "000000000000";
/** Not the default of any client. */
export const REGION = "eu-west-1";
/** All callers sign with it. */
export const SECRET_KEY = "rehearsal";

export const arnOf = (service: string, resource: string): string =>
  `arn:aws:${service}:${REGION}:${ACCOUNT}:${resource}`;

export const stackIdOf = (stack: string): string =>
  arnOf("cloudformation", `stack/${stack}/00000000-0000-0000-0000-000000000000`);

/** A resource that CloudFormation has created. An update replaces this object. */
export interface Deployed<Properties = Readonly<Record<string, unknown>>> {
  readonly stack: string;
  readonly id: string;
  readonly type: string;
  /** Without intrinsic functions. */
  readonly properties: Properties;
  /** The value of `Ref`. */
  readonly ref: string;
  readonly attributes: Readonly<Record<string, string>>;
  /** The cloud assembly with its code. */
  readonly folder: string;
  readonly isRetained: boolean;
  /** Ends what it has started, before an update or its deletion. */
  readonly stop?: () => unknown;
}

/** What the services of an account share. They read it at each call, so a deployment takes effect resource by resource. */
export class State {
  /** By stack and logical id. */
  readonly resources = new Map<string, Deployed>();
  /** Of all stacks, the oldest first. */
  readonly events: Readonly<
    Record<"StackId" | "LogicalResourceId" | "PhysicalResourceId" | "ResourceStatus", string>
  >[] = [];
  /** So many of the next calls of CloudFormation are throttled. */
  throttledCalls = 0;
  /** The routes, rules and event sources that have run their function without an error. */
  readonly triggered = new Set<Deployed<unknown>>();
  /** Gets refused calls, failed functions, and whatever the rehearsal doesn't know, also if the code has ignored it. */
  report: (problem: string) => void = () => {};

  all<Properties = Deployed["properties"]>(type: string): readonly Deployed<Properties>[] {
    return [...this.resources.values()].filter((resource) => resource.type === type) as Deployed<Properties>[];
  }

  /** By its name, URL or ARN. */
  find<Properties = Deployed["properties"]>(type: string, name: string): Deployed<Properties> | undefined {
    return this.all<Properties>(type).find(({ ref, attributes }) => ref === name || attributes.Arn === name);
  }
}

export const unknown = (what: string): Error => new Error(`the rehearsal does not know ${what}: add it`);
