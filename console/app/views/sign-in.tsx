import type { VNode } from "preact";
import { Failed, View } from "../parts.tsx";
import { changeToken, currentToken } from "../token.ts";

const unknownToken = new Error("The service does not know this token. Enter one from its token file.");

const withoutScope = new Error(
  "This token lacks the scope operate, without which the console can show nothing. Enter another one, or add operate to its scopes in the token file.",
);

export function SignInView({ lacksScope }: { readonly lacksScope: boolean }): VNode {
  const submit = (event: Event): void => {
    event.preventDefault();
    changeToken(String(new FormData(event.target as HTMLFormElement).get("token")).trim());
  };
  return (
    <View title="Sign in">
      <Failed error={currentToken() === null ? undefined : lacksScope ? withoutScope : unknownToken} />
      <p>This service needs a token with the scope operate. The console keeps it until you close this tab.</p>
      <form class="tools" onSubmit={submit}>
        <input
          name="token"
          type="password"
          aria-label="Token"
          placeholder="Token"
          required
          pattern="\s*[!-~]+\s*"
          title="Only the token: the first word of its line"
        />
        <button type="submit" class="primary">
          Sign in
        </button>
      </form>
    </View>
  );
}
