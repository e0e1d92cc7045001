// In a cluster, tells the test that this process does something which must happen only once. The
// connection lasts as long as the process. The work begins when the test has answered.
const net = require("net");
const os = require("os");
const { app, registry } = require("./settings");

exports.claim = (kind, work = () => {}) => {
  if (!registry) return work();
  const began = Date.now() / 1000 - process.uptime();
  const socket = net.connect(registry).on("error", () => {});
  socket.write(`${JSON.stringify({ kind, app, machine: os.hostname(), began })}\n`);
  if (kind === "worker") return socket.unref(); // or it would keep the app awake
  new Promise((resolve) => socket.once("data", resolve).once("close", resolve)).then(() => {
    socket.unref();
    return work();
  });
};
