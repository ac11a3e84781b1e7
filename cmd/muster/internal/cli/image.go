package cli

import (
	"os"
	"os/exec"
)

func inImage() bool { return os.Getenv("MUSTER_IMAGE_ROOT") != "" }

// CommandLine splits the arguments of the process into the program's name and the rest. In the
// container image, where this binary is the entry point, the container's command may repeat the
// program's name, as in "consul agent". CommandLine then uses that word as the name.
func CommandLine(args []string) (program string, rest []string) {
	if inImage() && len(args) > 1 {
		switch args[1] {
		case "consul", "/bin/consul", "muster", "/bin/muster", "/muster":
			args = args[1:]
		}
	}
	return args[0], args[1:]
}

// isProgramInImage reports whether this process runs in Muster's container image, and name is the
// name or path of an executable there.
func isProgramInImage(name string) bool {
	if !inImage() {
		return false
	}
	_, err := exec.LookPath(name)
	return err == nil
}
