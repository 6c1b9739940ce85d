/**
 * Loaded first in each process that runs in the rehearsal. It leads every connection to the rehearsal's servers, without a DNS
 * lookup. So the code uses AWS's real addresses, needs no setting of an endpoint, and can reach nothing else. Only connections to
 * API Gateway have TLS. The host `database.invalid` keeps its port, so that it leads to the test's own database.
 * JavaScript, because the removal of types would slow down each cold start.
 */
import net from "node:net";
import tls from "node:tls";

const server = { host: "127.0.0.1", port: Number(process.env.REHEARSAL_PORT), noDelay: true };
const gateway = { ...server, port: Number(process.env.REHEARSAL_GATEWAY_PORT) };
const isGateway = (host = "") => host.includes(".execute-api.");
const { connect } = net.Socket.prototype;
const { connect: connectWithTls } = tls;

net.Socket.prototype.connect = function (...args) {
  const [first, second] = args.flat();
  const { host, port } = typeof first === "object" ? first : { port: first, host: second };
  // The runtime client reports a failed start with Node's own HTTP.
  const isDirect = host === "database.invalid" || `${host}:${port}` === process.env.AWS_LAMBDA_RUNTIME_API;
  const onConnect = args.flat().filter((argument) => typeof argument === "function");
  if (isDirect) return connect.call(this, { ...server, port }, ...onConnect);
  return connect.call(this, isGateway(host) ? gateway : server, ...onConnect);
};

tls.connect = (options, ...others) => {
  if (isGateway(options.host)) return connectWithTls({ ...options, ca: process.env.REHEARSAL_CERTIFICATE }, ...others);
  const socket = net.connect(options, ...others);
  return socket.once("connect", () => socket.emit("secureConnect"));
};
