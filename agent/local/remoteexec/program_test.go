package remoteexec

import (
	"slices"
	"strings"
	"testing"
)

func FuzzInterpreter(f *testing.F) {
	for _, script := range []string{"", "#!", "#!/bin/sh\r\n", "#! \t/usr/bin/env  python3 -u \nprint()", "echo"} {
		f.Add([]byte(script))
	}
	f.Fuzz(func(t *testing.T, script []byte) {
		args := scriptCommand(script, "file")
		if len(args) > 3 || args[len(args)-1] != "file" || slices.ContainsFunc(args, func(arg string) bool {
			return arg == "" || arg != strings.TrimSpace(arg) || strings.Contains(arg, "\n")
		}) {
			t.Errorf("%q is run by %q", script, args)
		}
	})
}

func TestJobsUseShellVariable(t *testing.T) {
	t.Setenv("SHELL", "/opt/bash")
	for _, tc := range []struct {
		job  Job
		want string
	}{
		{Job{Command: "true"}, "/opt/bash"},
		{Job{Script: []byte("true\n")}, "/opt/bash"},
		{Job{Script: []byte("#!/bin/sh\ntrue\n")}, "/bin/sh"},
	} {
		args, clean, err := tc.job.program()
		if err != nil {
			t.Fatal(err)
		}
		clean()
		if args[0] != tc.want {
			t.Errorf("%+v runs with %s, want %s", tc.job, args[0], tc.want)
		}
	}
}
