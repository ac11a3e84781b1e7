package clustercmd

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/version"
)

// exitNoMembers is the exit code if no member matches.
const exitNoMembers = cli.ExitStatus(2)

func membersCommand() *cli.Command {
	return &cli.Command{
		Name:    "members",
		Summary: "List the cluster members known to the agent",
		Details: `Servers are listed first. The Build column shows the Consul version that a member is
compatible with, and the Muster column shows the member's Muster version.

Exits with 2 and prints no table if no member matches.`,
		Examples: []cli.Example{
			{Description: "List all members", Line: "muster members"},
			{Description: "List members that left or failed, with their tags", Line: "muster members -detailed -status='left|failed'"},
			{Description: "List only servers", Line: `muster members -filter='Tags.role == "consul"'`},
		},
		New: func() cli.Runner { return &membersRunner{} },
	}
}

type membersRunner struct {
	connection cli.Connection
	detailed   bool
	wan        bool
	filter     string
	status     string
	format     cli.Format
}

func (r *membersRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	flags.BoolVar(&r.detailed, "detailed", false, "Show every tag of each member.")
	flags.BoolVar(&r.wan, "wan", false, "List servers with their WAN addresses. The list is empty on client agents.")
	flags.StringVar(&r.filter, "filter", "", "A filter `expression`. Status is numeric: 1 alive, 2 leaving, 3 left, 4 failed.")
	flags.StringVar(&r.status, "status", ".*", "List only members whose status matches this `regexp`.")
	flags.String("segment", "", "A network segment `name`. Accepted for Consul compatibility and ignored.")
	r.format.Define(flags)
}

func (r *membersRunner) Run(streams cli.Streams, _ []string) error {
	status, err := regexp.Compile(r.status)
	if err != nil {
		return fmt.Errorf("the value of -status is not a regular expression: %w", err)
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	options := api.MembersOpts{WAN: r.wan, Filter: r.filter}
	if !r.wan {
		options.Segment = api.AllSegments // agents reject a segment in a request for the WAN pool
	}
	found, err := client.Agent().MembersOpts(options)
	if err != nil {
		return fmt.Errorf("cannot list the members: %w", err)
	}
	r.connection.HintFiltered(streams.Err, len(found), "node:read")
	found = slices.DeleteFunc(found, func(m *api.AgentMember) bool { return !status.MatchString(statusName(m.Status)) })
	if r.format == cli.FormatJSON {
		if err := cli.PrintJSON(streams.Out, cli.NonNil(found)); err != nil {
			return err
		}
	}
	switch {
	case len(found) == 0:
		return exitNoMembers
	case r.format == cli.FormatJSON:
		printConflicts(streams, client)
		return nil
	}
	members := make([]member, 0, len(found))
	for _, m := range found {
		members = append(members, newMember(m))
	}
	slices.SortStableFunc(members, compareMembers)
	rows := [][]string{{"Node", "Address", "Status", "Type", "Build", "Protocol", "DC", "Partition", "Segment", "Muster"}}
	switch {
	case r.detailed:
		rows = [][]string{{"Node", "Address", "Status", "Tags"}}
	case streams.AsConsul:
		// Omit the last column, which has the Muster version, because scripts for Consul may count
		// columns from the end.
		rows[0] = rows[0][:len(rows[0])-1]
	}
	for _, m := range members {
		if r.detailed {
			rows = append(rows, []string{m.name, m.address, m.status, cli.JoinPairs(m.tags, ",")})
		} else {
			row := m.row()
			rows = append(rows, row[:min(len(row), len(rows[0]))])
		}
	}
	cli.PrintTable(streams.Out, rows, cli.TableGap)
	printConflicts(streams, client)
	return nil
}

// printConflicts lists agents that were rejected because of a node name or ID conflict.
func printConflicts(streams cli.Streams, client *api.Client) {
	self, err := client.Agent().Self()
	if err != nil {
		return // this information is optional
	}
	pool, _ := self["Stats"]["serf_lan"].(map[string]any)
	if text, _ := pool["disputes"].(string); text != "" {
		fmt.Fprintln(streams.Err, "Recently rejected: "+strings.ReplaceAll(text, "\n", "\nRecently rejected: "))
	}
}

// member holds the values of one row in the table of members.
type member struct {
	name, address, status string
	role                  string // server, client or unknown
	partition, segment    string
	tags                  map[string]string
}

// Values shown for members without segment or partition tags.
const (
	allSegments    = "<all>"
	defaultSegment = "<default>"
	onlyPartition  = "default"
)

func newMember(m *api.AgentMember) member {
	tags := maps.Clone(m.Tags)
	if tags == nil {
		tags = map[string]string{}
	}
	line := member{
		name:    m.Name,
		address: net.JoinHostPort(m.Addr, strconv.Itoa(int(m.Port))),
		status:  statusName(m.Status),
		role:    "unknown",
		tags:    tags,
	}
	switch tags[api.MemberTagKeyRole] {
	case api.MemberTagValueRoleServer:
		line.role = "server"
		tags[api.MemberTagKeySegment] = allSegments
	case api.MemberTagValueRoleClient:
		line.role = "client"
		tags[api.MemberTagKeySegment] = cmp.Or(tags[api.MemberTagKeySegment], defaultSegment)
	default:
		return line
	}
	tags[api.MemberTagKeyPartition] = cmp.Or(tags[api.MemberTagKeyPartition], onlyPartition)
	line.partition = tags[api.MemberTagKeyPartition]
	line.segment = tags[api.MemberTagKeySegment]
	return line
}

// row returns the columns of the default table. Members with an unknown role have only the first
// four.
func (m member) row() []string {
	if m.role == "unknown" {
		return []string{m.name, m.address, m.status, m.role}
	}
	build, _, _ := strings.Cut(m.tags["build"], ":")
	return []string{m.name, m.address, m.status, m.role, build, m.tags["vsn"], m.tags["dc"], m.partition, m.segment, m.tags[version.Tag]}
}

// compareMembers sorts servers first, then by segment, partition and name.
func compareMembers(a, b member) int {
	rank := map[string]int{"server": 0, "client": 1, "unknown": 2}
	return cmp.Or(
		cmp.Compare(rank[a.role], rank[b.role]),
		cmp.Compare(a.segment, b.segment),
		cmp.Compare(a.partition, b.partition),
		cmp.Compare(a.name, b.name),
	)
}

// statusName returns the name of a numeric member status.
func statusName(status int) string {
	names := [...]string{"none", "alive", "leaving", "left", "failed"}
	if status < 0 || status >= len(names) {
		return fmt.Sprintf("unknown(%d)", status)
	}
	return names[status]
}
