package ui_test

import (
	"encoding/base64"
	"flag"
	"fmt"
	"os"
	"path/filepath"
)

var screenshotDir = flag.String("screenshots", "", "with -browser, save the manual's screenshots in this `directory`")

var reviewDir = flag.String("review", "", "with -browser, save pictures of more views, at the width of a desktop and of a phone, in this `directory`")

// review checks that the view fits on a phone. If -review is set, it also saves the view at both
// widths.
func (b *browser) review(name string) {
	b.t.Helper()
	for _, width := range []int{390, 1200} {
		b.resize(width)
		b.until(`all('body, .detail, .page, dialog').every((e) => e.scrollWidth <= e.clientWidth)`)
		if *reviewDir != "" {
			b.capture(filepath.Join(*reviewDir, fmt.Sprintf("%s-%d.png", name, width)))
		}
	}
}

// screenshot saves the view as a PNG file if -screenshots is set. It omits the version, which
// would date the picture.
func (b *browser) screenshot(name string) {
	b.t.Helper()
	if *screenshotDir == "" {
		return
	}
	b.until(`(one('.version').style.display = 'none')`)
	b.eval("(document.activeElement.blur(), true)")
	b.capture(filepath.Join(*screenshotDir, name))
	b.eval(`document.querySelector('.version').style.display = ''`)
}

func (b *browser) capture(path string) {
	b.t.Helper()
	png, err := base64.StdEncoding.DecodeString(text(b.call("Page.captureScreenshot", nil)["data"]))
	if err == nil {
		err = os.WriteFile(path, png, 0o644)
	}
	if err != nil {
		b.t.Fatal(err)
	}
}
