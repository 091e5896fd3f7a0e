// Uses exec and dial with only what a browser's WebSocket has. The argument is the URL of a unit.
const assert = require("node:assert/strict");
const WebSocket = require("ws");

const unit = process.argv[2].replace("https:", "wss:");

// talk sends some input and a half-close, and returns the close code and the text of each channel.
function talk(path, input, token = "secret") {
  const protocols = ["v1.stream.keelson.dev", "base64url.bearer.authorization.k8s.io." + Buffer.from(token).toString("base64url")];
  const socket = new WebSocket(unit + path, protocols, { origin: "https://shop.example" });
  socket.binaryType = "arraybuffer";
  const channels = {};
  socket.onopen = () => {
    socket.send(new TextEncoder().encode("\0" + input));
    socket.send(new Uint8Array([0]));
  };
  socket.onmessage = ({ data }) => {
    const message = new Uint8Array(data);
    channels[message[0]] = (channels[message[0]] ?? "") + new TextDecoder().decode(message.subarray(1));
  };
  return new Promise((resolve, reject) => {
    socket.onerror = ({ message }) => reject(new Error(message));
    socket.onclose = ({ code }) => resolve({ code, channels });
  });
}

async function main() {
  const large = "word ".repeat(200000);
  const dial = await talk("/keelson-dial?port=web", large);
  assert.equal(dial.code, 1000);
  assert.ok(dial.channels[1] === large.toUpperCase());

  const query = new URLSearchParams(["sh", "-c", "cat; echo oops >&2; exit 3"].map((word) => ["command", word]));
  const exec = await talk("/exec?" + query, large);
  assert.equal(exec.code, 1000);
  assert.ok(exec.channels[1] === large);
  assert.equal(exec.channels[2], "oops\n");
  assert.deepEqual(JSON.parse(exec.channels[3]), { code: 3 });

  await assert.rejects(talk("/keelson-dial?port=ssh", ""), /400/);
  await assert.rejects(talk("/exec?command=true", "", "wrong"), /401/);
  console.log("passed");
}

main();
