package doctor

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// backupUnit holds the settings of the systemd unit muster-backup.service, including the operator's
// overrides.
type backupUnit struct {
	path        string
	environment map[string]string
	// custom is set if the unit is customized so that the agent cannot test the backup directory as
	// the job would see it, for example because the job runs as another user. partial is set if the
	// agent cannot determine the address and token with which the job calls the API.
	custom, partial bool
	// redirected is set if the job may write its snapshots to a directory other than path.
	redirected bool
}

func (u backupUnit) variable(name string) string {
	return cmp.Or(u.environment["MUSTER_"+name], u.environment["CONSUL_"+name])
}

// backupOverrides returns the concatenated contents of the override and drop-in files of
// muster-backup.service, in the order in which systemd applies them. The agent reads these files
// because it cannot always ask systemd: its user can do so only through D-Bus, which a host may
// lack.
func (h hostFiles) backupOverrides() string {
	const unit = "/systemd/system/muster-backup.service"
	byName := map[string]string{"": string(h) + "/etc" + unit}
	for _, top := range []string{"/run", "/etc"} {
		paths, _ := filepath.Glob(string(h) + top + unit + ".d/*.conf")
		for _, path := range first(paths, maxDropIns) {
			byName[filepath.Base(path)] = path
		}
	}
	var texts []string
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		if isUnreadable(byName[name]) {
			return "ExecStart=" // an unreadable file could set any command
		}
		texts = append(texts, thisHost.read(byName[name]))
	}
	return strings.ReplaceAll(strings.Join(texts, "\n"), "\\\n", " ")
}

func isUnreadable(path string) bool {
	file, err := os.Open(path)
	if err == nil {
		_ = file.Close()
	}
	return errors.Is(err, fs.ErrPermission)
}

func (h hostFiles) backupUnit() backupUnit {
	u := backupUnit{environment: map[string]string{}, partial: isUnreadable(string(h) + backupEnvironment)}
	command := "muster snapshot agent -local-path=" + backupDir
	for line := range strings.Lines(h.backupOverrides()) {
		switch key, value := assignment(line); key {
		case "ExecStart":
			command = value
		case "Environment":
			u.assign(strings.Fields(value))
		case "EnvironmentFile":
			u.partial = u.partial || strings.TrimPrefix(value, "-") != backupEnvironment
		case "User", "Group":
			u.custom = u.custom || value != "muster"
		case "StateDirectory":
			u.custom = u.custom || value != filepath.Base(backupDir)
		case "ProtectSystem", "ProtectHome", "PrivateTmp":
			u.custom = u.custom || (value != "true" && value != "full")
		case "SupplementaryGroups", "ReadWritePaths", "ExecStartPre":
			u.custom = true
		case "BindPaths":
			u.custom, u.redirected = true, true
		}
	}
	u.redirected = u.redirected || (u.partial && strings.Contains(command, "$"))
	u.assign(strings.Split(h.read(backupEnvironment), "\n"))
	u.readCommand(os.Expand(command, func(name string) string { return cmp.Or(u.environment[name], "%") }))
	return u
}

func assignment(text string) (key, value string) {
	const padding = "\"' \t\r\n"
	key, value, _ = strings.Cut(text, "=")
	return strings.Trim(key, padding), strings.Trim(value, padding)
}

func (u *backupUnit) assign(assignments []string) {
	for _, text := range assignments {
		key, value := assignment(text)
		u.environment[key] = value
	}
}

// readCommand sets u.path to the -local-path argument of the unit's command line. It does not
// interpret scripts, quotes or systemd specifiers. If it cannot parse the command, it assumes the
// default directory and marks the unit as custom, partial and redirected.
func (u *backupUnit) readCommand(command string) {
	words := strings.Fields(strings.NewReplacer("=", " ", " --", " -").Replace(command))
	i := slices.Index(words, "-local-path") + 1
	if i == 0 || i == len(words) || filepath.Base(words[0]) != "muster" || words[i][0] != '/' || strings.ContainsAny(words[i], `%"'\`) {
		u.path, u.custom, u.partial, u.redirected = backupDir, true, true, true
		return
	}
	u.path = filepath.Clean(words[i])
	for _, flag := range []string{"-http-addr", "-token", "-token-file", "-config-file"} {
		u.partial = u.partial || slices.Contains(words, flag)
	}
}
