package ui_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"
)

// browserLimit is the timeout for each step, generous enough for a busy machine.
const browserLimit = time.Minute

// browser is a tab of a headless Chromium. It is driven by the DevTools protocol over a pipe,
// which needs no port and no library.
type browser struct {
	t       *testing.T
	to      io.Writer
	session string

	mu      sync.Mutex
	last    int
	replies map[int]chan json.RawMessage
	// violations are uncaught exceptions, content security policy reports, and dialogs, which only
	// injected code would open.
	violations []string
	// logged are the errors in the console, which include failed requests.
	logged []string
}

// openBrowser starts Chromium.
func openBrowser(t *testing.T) *browser {
	t.Helper()
	path := ""
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if found, err := exec.LookPath(name); err == nil && path == "" {
			path = found
		}
	}
	if path == "" {
		t.Fatal("-browser requires Chromium on PATH")
	}
	args := []string{"--headless", "--remote-debugging-pipe", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run",
		"--disable-background-networking", "--disable-component-update", "--user-data-dir=" + t.TempDir()} // contact only the agent
	args = append(args, "--host-resolver-rules=MAP "+reboundName+" 127.0.0.1", "--no-proxy-server")
	if os.Getuid() == 0 {
		args = append(args, "--no-sandbox") // Chromium does not start without it as root
	}
	commands, to := pipe(t)
	from, answers := pipe(t)
	c := exec.Command(path, append(args, "about:blank")...)
	c.ExtraFiles = []*os.File{commands, answers}
	if err := c.Start(); err != nil {
		t.Fatalf("cannot start %s: %v", path, err)
	}
	_, _ = commands.Close(), answers.Close()
	b := &browser{t: t, to: to, replies: map[int]chan json.RawMessage{}}
	read := make(chan struct{})
	go func() {
		defer close(read)
		b.listen(from)
	}()
	t.Cleanup(func() {
		b.session = ""
		b.send("Browser.close", nil)
		_ = c.Wait()
		_, _ = to.Close(), from.Close()
		<-read
	})
	target := b.call("Target.createTarget", map[string]any{"url": "about:blank"})
	b.session = text(b.call("Target.attachToTarget", map[string]any{"targetId": target["targetId"], "flatten": true})["sessionId"])
	for _, domain := range []string{"Runtime", "Log", "Page"} {
		b.call(domain+".enable", nil)
	}
	return b
}

func pipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	return r, w
}

func text(v any) string { return fmt.Sprint(v) }

// listen reads replies and events until the browser ends.
func (b *browser) listen(from io.Reader) {
	messages := bufio.NewReader(from)
	for {
		line, err := messages.ReadBytes(0)
		if err != nil {
			return
		}
		var m struct {
			ID     int
			Method string
			Params struct {
				Message          string
				ExceptionDetails json.RawMessage
				Entry            struct{ Source, Level, Text, URL string }
			}
		}
		if json.Unmarshal(line[:len(line)-1], &m) != nil {
			continue
		}
		b.mu.Lock()
		if reply := b.replies[m.ID]; reply != nil {
			reply <- line[:len(line)-1]
			delete(b.replies, m.ID)
		}
		switch {
		case m.Method == "Runtime.exceptionThrown":
			b.violations = append(b.violations, string(m.Params.ExceptionDetails))
		case m.Method == "Page.javascriptDialogOpening":
			b.violations = append(b.violations, "a dialog: "+m.Params.Message)
		case m.Method == "Log.entryAdded" && m.Params.Entry.Source == "security":
			b.violations = append(b.violations, m.Params.Entry.Text)
		case m.Method == "Log.entryAdded" && m.Params.Entry.Level == "error":
			b.logged = append(b.logged, m.Params.Entry.URL+": "+m.Params.Entry.Text)
		}
		b.mu.Unlock()
	}
}

func (b *browser) send(method string, params map[string]any) chan json.RawMessage {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last++
	reply := make(chan json.RawMessage, 1)
	b.replies[b.last] = reply
	message := map[string]any{"id": b.last, "method": method, "params": params}
	if b.session != "" {
		message["sessionId"] = b.session
	}
	line, err := json.Marshal(message)
	if err == nil {
		_, err = b.to.Write(append(line, 0))
	}
	if err != nil {
		b.t.Errorf("cannot send %s: %v", method, err)
	}
	return reply
}

// call sends a command and returns its result.
func (b *browser) call(method string, params map[string]any) map[string]any {
	b.t.Helper()
	result, err := b.try(method, params)
	if err != nil {
		b.t.Fatalf("%s: %v", method, err)
	}
	return result
}

// try sends a command that may fail.
func (b *browser) try(method string, params map[string]any) (map[string]any, error) {
	select {
	case line := <-b.send(method, params):
		var reply struct {
			Result map[string]any
			Error  *struct{ Message string }
		}
		if err := json.Unmarshal(line, &reply); err != nil || reply.Error != nil {
			return nil, fmt.Errorf("%s", line)
		}
		return reply.Result, nil
	case <-time.After(browserLimit):
		return nil, fmt.Errorf("no response within %v", browserLimit)
	}
}

// helpers defines the JavaScript functions all and one, which find visible elements by a CSS
// selector and a text that they contain.
const helpers = `const all = (s, t = '') => [...document.querySelectorAll(s)].filter((e) => e.textContent.includes(t) && e.checkVisibility());
const one = (s, t) => all(s, t)[0];`

// evaluate returns the DevTools parameters for evaluating a JavaScript expression in the page.
func evaluate(expression string) map[string]any {
	return map[string]any{"expression": "(() => {" + helpers + "return " + expression + "})()", "returnByValue": true, "userGesture": true, "awaitPromise": true}
}

// eval returns the value of an expression in the page.
func (b *browser) eval(expression string) any {
	b.t.Helper()
	result := b.call("Runtime.evaluate", evaluate(expression))
	if result["exceptionDetails"] != nil {
		b.t.Fatalf("%s: %v", expression, result["exceptionDetails"])
	}
	return result["result"].(map[string]any)["value"]
}

// until waits for an expression to be true, ignoring errors while the page loads.
func (b *browser) until(expression string) {
	b.t.Helper()
	holds := func() bool {
		reply, err := b.try("Runtime.evaluate", evaluate("Boolean("+expression+")"))
		result, _ := reply["result"].(map[string]any)
		return err == nil && result["value"] == true
	}
	for end := time.Now().Add(browserLimit); !holds(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			b.t.Fatalf("condition not met within %v: %s\npage text:\n%v", browserLimit, expression, b.eval("document.body.innerText"))
		}
	}
}

// click clicks on an element as soon as it is there.
func (b *browser) click(selector, text string) {
	b.t.Helper()
	b.until(fmt.Sprintf("(one(%q, %q).click(), true)", selector, text))
}

// resize sets the viewport width.
func (b *browser) resize(width int) {
	b.t.Helper()
	b.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false})
}

// fill replaces the contents of a field.
func (b *browser) fill(selector, text string) {
	b.t.Helper()
	b.until(fmt.Sprintf("((field) => { field.focus(); field.select(); return document.activeElement === field; })(one(%q))", selector))
	b.write(text)
}

// open navigates to a view of the Web UI by setting the URL's fragment.
func (b *browser) open(address string) {
	b.t.Helper()
	b.eval(fmt.Sprintf("(location.hash = %q, true)", address))
}

// write types text into the focused element.
func (b *browser) write(text string) { b.call("Input.insertText", map[string]any{"text": text}) }

// press presses keys one after the other.
func (b *browser) press(keys ...string) {
	codes := map[string]int{"Enter": 13, "Escape": 27, "End": 35, "ArrowRight": 39, "ArrowDown": 40, "/": 191}
	for _, key := range keys {
		down := map[string]any{"type": "keyDown", "key": key, "windowsVirtualKeyCode": codes[key]}
		if key == "Enter" {
			down["text"] = "\r"
		}
		b.call("Input.dispatchKeyEvent", down)
		b.call("Input.dispatchKeyEvent", map[string]any{"type": "keyUp", "key": key, "windowsVirtualKeyCode": codes[key]})
	}
}

// run runs a subtest and checks for violations.
func (b *browser) run(t *testing.T, name string, steps func(t *testing.T)) {
	t.Run(name, func(t *testing.T) {
		outer := b.t
		b.t = t
		defer func() { b.t = outer }()
		defer b.checkViolations() // also after a fatal step, whose cause may be a script error
		steps(t)
	})
}

// consoleErrors returns the errors that the console has shown since the last call.
func (b *browser) consoleErrors() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	logged := b.logged
	b.logged = nil
	return logged
}

// checkViolations fails the test for each recorded violation.
func (b *browser) checkViolations() {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, violation := range b.violations {
		b.t.Error(violation)
	}
	b.violations = nil
}
