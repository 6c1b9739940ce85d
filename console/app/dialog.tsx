import { type ComponentChildren, type ComponentProps, createContext, type VNode } from "preact";
import { useContext, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Api } from "../../shared/diagnosis/pages.ts";
import { apiUntil } from "./api.ts";
import { useLoad } from "./load.ts";
import { Failed, shown } from "./parts.tsx";

/** A change to the service. It runs only after the operator has confirmed it. */
export type Action = Heading & (Plan | LoadedPlan);

interface Heading {
  readonly verb: string;
  readonly question: string;
  readonly isDestructive?: true;
}

/** For an action on what the page may lack, or may have read long ago. It reads that when the dialog opens. */
interface LoadedPlan {
  load(api: Api): Promise<Plan>;
}

export interface Plan {
  /** The consequences, and the fields of the form. */
  readonly details: ComponentChildren;
  /** Returns what it has done. The operator can stop it after each step that it reports: `report` then throws. */
  run(api: Api, form: Readonly<Record<string, string>>, report: (step: Progress) => void): Promise<string>;
}

class Stopped extends Error {}

export interface Progress {
  readonly text: string;
  readonly fraction: number;
}

/** Opens the dialog. Undefined in a read-only console. */
export const Ask = createContext<((action: Action) => void) | undefined>(undefined);

export function ActionButton({
  action,
  disabled = false,
  isPrimary,
}: {
  readonly action: Action;
  readonly disabled?: boolean;
  readonly isPrimary?: true;
}): ComponentChildren {
  const ask = useContext(Ask);
  return (
    ask && (
      <button
        type="button"
        class={action.isDestructive ? "danger" : isPrimary && "primary"}
        disabled={disabled}
        onClick={() => ask(action)}
      >
        {action.verb}
      </button>
    )
  );
}

export const Field = ({ label, ...input }: { readonly label: string } & ComponentProps<"input">): VNode => (
  <label>
    {label}
    <input {...input} />
  </label>
);

interface DialogProps {
  readonly action: Action;
  /** `result` is undefined if nothing was tried. */
  onClose(result: string | undefined): void;
}

export function Dialog({ action, onClose }: DialogProps): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const isStopped = useRef(false);
  const [isRunning, setRunning] = useState(false);
  const [progress, setProgress] = useState<Progress>();
  const [error, setError] = useState<Error>();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const loaded = useLoad(async (api) => ("load" in action ? action.load(api) : undefined));
  const plan = "load" in action ? loaded.data : action;

  const close = (result: string | undefined): void => {
    dialog.current?.close();
    onClose(result);
  };
  // A running call is not aborted, so that the result says exactly what was done.
  const cancel = (event: Event): void => {
    event.preventDefault();
    if (isRunning) isStopped.current = true;
    else close(error && (progress?.text ?? ""));
  };
  // After Back, the page behind the dialog is no longer the one that the operator has acted on.
  const latestCancel = useRef(cancel);
  latestCancel.current = cancel;
  useLayoutEffect(() => {
    const onMove = (event: Event): void => latestCancel.current(event);
    addEventListener("hashchange", onMove);
    return () => removeEventListener("hashchange", onMove);
  }, []);
  const submit = async (event: Event): Promise<void> => {
    event.preventDefault();
    if (plan === undefined) return;
    const form = Object.fromEntries(new FormData(event.target as HTMLFormElement)) as Record<string, string>;
    isStopped.current = false;
    setRunning(true);
    setError(undefined);
    let result = "";
    const report = (step: Progress): void => {
      setProgress(step);
      result = step.text;
      if (isStopped.current && step.fraction < 1) throw new Stopped();
    };
    try {
      close(await plan.run(apiUntil(), form, report));
    } catch (failure) {
      if (failure instanceof Stopped) return close(`Stopped. ${result}`);
      setError(failure as Error);
      setRunning(false);
      // Browsers close a dialog at the second Escape in any case.
      dialog.current?.showModal();
    }
  };

  return (
    <dialog ref={dialog} aria-labelledby="question" onCancel={cancel}>
      <form onSubmit={submit}>
        <h2 id="question">{action.question}</h2>
        {plan ? plan.details : shown(loaded, () => null)}
        {isRunning && progress && <progress aria-label="Progress" value={progress.fraction} />}
        {progress && <p aria-live="polite">{progress.text}</p>}
        <Failed error={error} />
        <div class="tools">
          <button type="button" disabled={isRunning && !progress} onClick={cancel}>
            {isRunning && progress ? "Stop" : action.verb.startsWith("Cancel") ? "Keep it" : "Cancel"}
          </button>
          <button
            type="submit"
            class={action.isDestructive ? "primary danger" : "primary"}
            disabled={isRunning || !plan}
          >
            {action.verb}
          </button>
        </div>
      </form>
    </dialog>
  );
}
