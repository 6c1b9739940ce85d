/** What the process that serves the page tells it. */
export interface Settings {
  readonly isReadOnly: boolean;
  /** Absent if the service itself serves the page. */
  readonly serviceUrl?: string;
}
