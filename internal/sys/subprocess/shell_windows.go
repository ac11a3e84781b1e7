package subprocess

// ScriptExtension is the extension that the shell requires in the name of a script.
const ScriptExtension = ".cmd"

// Shell returns the arguments that run a command line in cmd.exe.
func Shell(text string) []string { return []string{"cmd", "/S", "/C", text} }

// ShellScript returns the arguments that run a batch file without echoing its commands.
func ShellScript(path string) []string { return []string{"cmd", "/Q", "/C", "call", path} }
