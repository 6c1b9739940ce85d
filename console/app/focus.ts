/**
 * An action often removes or disables its own button, as when a retry empties a group. The browser then drops the focus, and a user of
 * the keyboard would have to begin at the top of the page. So the heading of the button's card takes the focus, or else that of the view.
 */
export function keepFocusInView(): void {
  let last: { readonly control: Element; readonly heading: HTMLElement | null | undefined } | undefined;
  // A dialog returns the focus to the button that has opened it.
  const outsideDialog = ({ target }: Event): Element | undefined =>
    target instanceof Element && !target.closest("dialog") ? target : undefined;
  addEventListener("focusin", (event) => {
    const control = outsideDialog(event);
    if (control) last = { control, heading: control.closest(".card")?.querySelector("h2") };
  });
  addEventListener("pointerdown", (event) => {
    const target = outsideDialog(event);
    if (target && !last?.control.contains(target)) last = undefined;
  });
  new MutationObserver(() => {
    if (last === undefined || (last.control.isConnected && !last.control.matches(":disabled"))) return;
    if (document.activeElement !== document.body && document.activeElement !== last.control) return;
    (last.heading?.isConnected ? last.heading : document.querySelector("h1"))?.focus({ preventScroll: true });
  }).observe(document.body, { subtree: true, childList: true, attributeFilter: ["disabled"] });
}
