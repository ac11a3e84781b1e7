// Decides which window may hold long-lived connections. Over HTTP/1.1, a browser opens only six
// connections to an agent for all its windows together, and one window can hold four of them.
//
// The turn belongs to the visible window that was used last. That window announces itself every
// second, and the other windows poll for as long as they hear it. A window that is hidden, is closed
// or crashes stops its announcements, so it need not give the turn back.

const announcePause = 1_000;
const lapse = 3_000; // milliseconds without an announcement after which a window takes the turn

// turn.mine is true if this window may use streams and blocking queries.
export const turn = { mine: true, heard: new Set() };

const channel = new BroadcastChannel('muster-turn');
let used;
let timer;

function setMine(mine) {
  clearTimeout(timer);
  timer = setTimeout(take, mine ? announcePause : lapse);
  if (turn.mine === mine) return;
  turn.mine = mine;
  turn.heard.forEach((listener) => listener());
}

function take() {
  if (document.hidden) return;
  channel.postMessage(used);
  setMine(true);
}

function use() {
  used = Date.now() + Math.random(); // the fraction breaks a tie
  take();
}

// HTTP/2 and HTTP/3 send all requests over one connection, so every window can keep the turn.
if (!/^h[23]/.test(performance.getEntriesByType('navigation')[0]?.nextHopProtocol)) {
  channel.addEventListener('message', ({ data }) => data > used && setMine(false));
  for (const event of ['pointerdown', 'keydown', 'visibilitychange']) document.addEventListener(event, use, { capture: true });
  use();
}
