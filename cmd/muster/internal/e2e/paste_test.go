package e2e

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

// An interactive zsh, the default shell of macOS, passes a comment on as arguments of the command.
func TestNoCommandEndsWithAComment(t *testing.T) {
	shellBlock := regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```")
	commented := regexp.MustCompile(`(?m)^ *(\$ .*|(bin/)?muster .*|(go|make|curl|dig|export|sudo|docker|kubectl|migrate) .*) # .*`)
	root, blocks := os.DirFS("../../../.."), 0
	err := fs.WalkDir(root, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".md" {
			return err
		}
		text, err := fs.ReadFile(root, name)
		for _, block := range shellBlock.FindAllStringSubmatch(string(text), -1) {
			blocks++
			if lines := commented.FindAllString(block[2], -1); lines != nil {
				t.Errorf("%s has comments after commands:\n%s", name, strings.Join(lines, "\n"))
			}
		}
		return err
	})
	if err != nil || blocks == 0 {
		t.Errorf("found %d blocks: %v", blocks, err)
	}
}
