/** The service's version, returned by `GET /health`. A test compares it with package.json. */
export const version = "0.12.0";
