package clustercmd

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func autopilotCommand() *cli.Command {
	return &cli.Command{
		Name:     "autopilot",
		Summary:  "Show server health and configure Autopilot",
		Examples: []cli.Example{{Description: "Show server health", Line: "muster operator autopilot state"}},
		Children: []*cli.Command{
			{
				Name:     "get-config",
				Summary:  "Show the Autopilot configuration",
				Examples: []cli.Example{{Description: "Show all settings", Line: "muster operator autopilot get-config"}},
				New:      func() cli.Runner { return cli.WithClient(&getAutopilotRunner{}) },
			},
			{
				Name:    "set-config",
				Summary: "Update the Autopilot configuration",
				Details: `Changes only the specified settings. The cluster stores the result, which takes
precedence over the autopilot block in configuration files.`,
				Examples: []cli.Example{
					{Description: "Do not remove failed servers", Line: "muster operator autopilot set-config -cleanup-dead-servers=false"},
					{Description: "Keep at least three voters", Line: "muster operator autopilot set-config -min-quorum=3"},
				},
				New: func() cli.Runner { return &setAutopilotRunner{} },
			},
			{
				Name:    "state",
				Summary: "Show server health as seen by the leader",
				Details: `The failure tolerance is the number of healthy voters that can fail without loss of
quorum.`,
				Examples: []cli.Example{
					{Description: "Show server health", Line: "muster operator autopilot state"},
					{Description: "Print JSON", Line: "muster operator autopilot state -format=json"},
				},
				New: func() cli.Runner { return cli.WithClient(&autopilotStateRunner{}) },
			},
			waitCommand(),
		},
	}
}

type getAutopilotRunner struct {
	cli.Connection
	format cli.Format
}

func (r *getAutopilotRunner) Define(flags *flag.FlagSet) {
	r.DefineServer(flags)
	r.format.Define(flags)
}

func (r *getAutopilotRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	config, err := client.Operator().AutopilotGetConfiguration(r.QueryOptions())
	if err != nil {
		return fmt.Errorf("cannot read the configuration: %w", err)
	}
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, config)
	}
	fmt.Fprintf(streams.Out, "CleanupDeadServers = %v\n", config.CleanupDeadServers)
	fmt.Fprintf(streams.Out, "LastContactThreshold = %v\n", config.LastContactThreshold)
	fmt.Fprintf(streams.Out, "MaxTrailingLogs = %v\n", config.MaxTrailingLogs)
	fmt.Fprintf(streams.Out, "MinQuorum = %v\n", config.MinQuorum)
	fmt.Fprintf(streams.Out, "ServerStabilizationTime = %v\n", config.ServerStabilizationTime)
	fmt.Fprintf(streams.Out, "RedundancyZoneTag = %q\n", config.RedundancyZoneTag)
	fmt.Fprintf(streams.Out, "DisableUpgradeMigration = %v\n", config.DisableUpgradeMigration)
	fmt.Fprintf(streams.Out, "UpgradeVersionTag = %q\n", config.UpgradeVersionTag)
	return nil
}

type setAutopilotRunner struct {
	connection cli.Connection
	flags      *flag.FlagSet
	given      api.AutopilotConfiguration
	threshold  time.Duration
	stable     time.Duration
}

func (r *setAutopilotRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	r.flags = flags
	flags.BoolVar(&r.given.CleanupDeadServers, "cleanup-dead-servers", false, "Remove failed servers automatically when that is safe.")
	flags.DurationVar(&r.threshold, "last-contact-threshold", 0, "The maximum time since a healthy server's last contact with the leader.")
	flags.Uint64Var(&r.given.MaxTrailingLogs, "max-trailing-logs", 0, "The maximum `count` of log entries by which a healthy server may lag.")
	flags.UintVar(&r.given.MinQuorum, "min-quorum", 0, "The minimum `count` of voters that dead server cleanup keeps.")
	flags.DurationVar(&r.stable, "server-stabilization-time", 0, "How long a new server must be healthy before it becomes a voter.")
	flags.StringVar(&r.given.RedundancyZoneTag, "redundancy-zone-tag", "", "The `name` of a node metadata key. Stored for Consul compatibility, but has no effect.")
	flags.BoolVar(&r.given.DisableUpgradeMigration, "disable-upgrade-migration", false, "Stored for Consul compatibility, but has no effect.")
	flags.StringVar(&r.given.UpgradeVersionTag, "upgrade-version-tag", "", "The `name` of a node metadata key. Stored for Consul compatibility, but has no effect.")
}

func (r *setAutopilotRunner) Run(streams cli.Streams, _ []string) error {
	if r.threshold < 0 || r.stable < 0 {
		return errors.New("-last-contact-threshold and -server-stabilization-time must not be negative")
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	config, err := client.Operator().AutopilotGetConfiguration(nil)
	if err != nil {
		return fmt.Errorf("cannot read the current configuration: %w", err)
	}
	if changed := r.change(config); changed == 0 {
		return errors.New("nothing to change: specify at least one setting")
	}
	warning := r.quorumWarning(client, config.MinQuorum)
	switch done, err := client.Operator().AutopilotCASConfiguration(config, nil); {
	case err != nil:
		return fmt.Errorf("cannot change the configuration: %w", err)
	case !done:
		return errors.New("cannot change the configuration: it was modified concurrently; review it and try again")
	}
	if warning != "" {
		fmt.Fprintf(streams.Err, "Warning: %s\n", warning)
	}
	fmt.Fprintln(streams.Out, "Configuration updated!")
	return nil
}

// quorumWarning returns a warning if -min-quorum exceeds the number of voters. That is allowed
// because servers may be added later.
func (r *setAutopilotRunner) quorumWarning(client *api.Client, least uint) string {
	if !cli.IsSet(r.flags, "min-quorum") || least <= 1 {
		return ""
	}
	now, err := client.Operator().RaftGetConfiguration(&api.QueryOptions{AllowStale: true})
	if err != nil {
		return "" // the token may lack read permission
	}
	voters := uint(0)
	for _, s := range now.Servers {
		if s.Voter {
			voters++
		}
	}
	if least <= voters {
		return ""
	}
	return fmt.Sprintf("-min-quorum=%d exceeds the number of voters (%d): failed servers will not be removed until more are added", least, voters)
}

// change applies the flags that the user has set to config, and returns the number of those flags.
func (r *setAutopilotRunner) change(config *api.AutopilotConfiguration) int {
	settings := map[string]func(){
		"cleanup-dead-servers":      func() { config.CleanupDeadServers = r.given.CleanupDeadServers },
		"last-contact-threshold":    func() { config.LastContactThreshold = api.NewReadableDuration(r.threshold) },
		"max-trailing-logs":         func() { config.MaxTrailingLogs = r.given.MaxTrailingLogs },
		"min-quorum":                func() { config.MinQuorum = r.given.MinQuorum },
		"server-stabilization-time": func() { config.ServerStabilizationTime = api.NewReadableDuration(r.stable) },
		"redundancy-zone-tag":       func() { config.RedundancyZoneTag = r.given.RedundancyZoneTag },
		"disable-upgrade-migration": func() { config.DisableUpgradeMigration = r.given.DisableUpgradeMigration },
		"upgrade-version-tag":       func() { config.UpgradeVersionTag = r.given.UpgradeVersionTag },
	}
	changed := 0
	r.flags.Visit(func(f *flag.Flag) {
		if set, ok := settings[f.Name]; ok {
			set()
			changed++
		}
	})
	return changed
}

// autopilotReport is the Autopilot state, including the reason why each server is unhealthy. The
// client library's type lacks that field.
type autopilotReport struct {
	api.AutopilotState
	Servers map[string]autopilotServer
}

type autopilotServer struct {
	api.AutopilotServer
	Reason string `json:",omitempty"`
}

type autopilotStateRunner struct {
	cli.Connection
	format cli.Format
}

func (r *autopilotStateRunner) Define(flags *flag.FlagSet) {
	r.DefineServer(flags)
	r.format.Define(flags)
}

func (r *autopilotStateRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	state := new(autopilotReport)
	if _, err := client.Raw().Query("/v1/operator/autopilot/state", state, r.QueryOptions()); err != nil {
		return fmt.Errorf("cannot read the Autopilot state: %w", err)
	}
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, state)
	}
	printAutopilotState(streams.Out, state)
	return nil
}

func printAutopilotState(w io.Writer, state *autopilotReport) {
	fmt.Fprintf(w, "Healthy:                      %v\n", state.Healthy)
	fmt.Fprintf(w, "Failure Tolerance:            %d\n", state.FailureTolerance)
	fmt.Fprintf(w, "Optimistic Failure Tolerance: %d\n", state.OptimisticFailureTolerance)
	fmt.Fprintf(w, "Leader:                       %s\n", state.Leader)
	fmt.Fprintln(w, "Voters:")
	for _, id := range state.Voters {
		fmt.Fprintf(w, "   %s\n", id)
	}
	fmt.Fprintln(w, "Servers:")
	for _, id := range slices.Sorted(maps.Keys(state.Servers)) {
		printAutopilotServer(w, state.Servers[id])
	}
}

func printAutopilotServer(w io.Writer, s autopilotServer) {
	fmt.Fprintf(w, "   %s\n", s.ID)
	var contact, term, index any = s.LastContact, s.LastTerm, s.LastIndex
	// The leader has no statistics for this server, and the API then reports zeros.
	if !s.Healthy && s.LastTerm == 0 {
		contact, term, index = "unknown", "unknown", "unknown"
	}
	for _, line := range []struct {
		name  string
		value any
	}{
		{"Name", s.Name}, {"Address", s.Address}, {"Version", s.Version}, {"Status", s.Status}, {"Node Type", s.NodeType},
		{"Node Status", s.NodeStatus}, {"Healthy", s.Healthy}, {"Last Contact", contact}, {"Last Term", term}, {"Last Index", index},
	} {
		fmt.Fprintf(w, "      %-16s %v\n", line.name+":", line.value)
	}
	if s.Reason != "" {
		fmt.Fprintf(w, "      %-16s %s\n", "Reason:", cli.Printable(s.Reason))
	}
	if len(s.Meta) == 0 {
		return
	}
	fmt.Fprintln(w, "      Meta")
	for _, key := range slices.Sorted(maps.Keys(s.Meta)) {
		fmt.Fprintf(w, "         %q: %q\n", key, s.Meta[key])
	}
}
