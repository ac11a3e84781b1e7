package ui_test

import (
	"encoding/base64"
	"flag"
	"os"
	"path/filepath"
)

var screenshotDir = flag.String("screenshots", "", "with -browser, save the manual's screenshots in this `directory`")

// screenshot saves the view as a PNG file if -screenshots is set. It omits the version, which
// would date the picture.
func (b *browser) screenshot(name string) {
	b.t.Helper()
	if *screenshotDir == "" {
		return
	}
	b.until(`(one('.version').style.display = 'none')`)
	b.eval("(document.activeElement.blur(), true)")
	png, err := base64.StdEncoding.DecodeString(text(b.call("Page.captureScreenshot", nil)["data"]))
	if err == nil {
		err = os.WriteFile(filepath.Join(*screenshotDir, name), png, 0o644)
	}
	if err != nil {
		b.t.Fatal(err)
	}
	b.eval(`document.querySelector('.version').style.display = ''`)
}
