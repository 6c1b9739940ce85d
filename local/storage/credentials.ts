/**
 * The AWS settings for the SDK. An AWS endpoint gets the user's credentials. Other endpoints given by the user get them too, or
 * dummy credentials if there are none. Without an endpoint, the SDK gets dummy credentials, too. `undefined` means: delete the
 * variable.
 */
export function awsEnvironment(
  env: NodeJS.ProcessEnv,
  given: readonly (string | undefined)[],
): Readonly<Record<string, string | undefined>> {
  const hosts = given.filter((endpoint) => endpoint !== undefined).map((endpoint) => new URL(endpoint).hostname);
  const aws = hosts.find((host) => /\.(amazonaws\.com(\.cn)?|api\.aws)$/.test(host));
  const hasOwn = Boolean(env.AWS_ACCESS_KEY_ID || env.AWS_PROFILE);
  const region = env.AWS_REGION || env.AWS_DEFAULT_REGION || regionIn(aws) || "us-east-1";
  if (aws !== undefined || (hosts.length > 0 && hasOwn)) return { AWS_REGION: region };
  return {
    AWS_REGION: region,
    AWS_ACCESS_KEY_ID: "local",
    AWS_SECRET_ACCESS_KEY: "local",
    AWS_SESSION_TOKEN: undefined,
    AWS_PROFILE: undefined,
  };
}

/** Sets environment variables of this process; `undefined` deletes one. */
export function setEnvironment(values: Readonly<Record<string, string | undefined>>): void {
  for (const [name, value] of Object.entries(values)) {
    if (value === undefined) delete process.env[name];
    else process.env[name] = value;
  }
}

/** The AWS region in a host name. */
export const regionIn = (host: string | undefined): string | undefined =>
  /(?:^|\.)([a-z]{2}(?:-[a-z]+)+-\d)\./.exec(host ?? "")?.[1];
