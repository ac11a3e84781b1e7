package catalogcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// unsynced returns the findings of the examination that keep other agents from syncing the selected
// instances of a service. It omits the findings about the agent that sent the explanation a,
// because a describes that agent more accurately.
func (r *whyRunner) unsynced(e examination, a *client.Explanation) (found []client.Finding) {
	if e.Diagnosis == nil {
		return nil
	}
	hosts, own := map[string]bool{}, map[string]bool{}
	for _, in := range a.Instances {
		hosts[in.Node], own[in.Node] = hosts[in.Node] || r.shows(in.Node, in.ServiceID), own[in.Node] || in.Local != nil
	}
	for _, in := range a.Removed {
		hosts[in.Node] = hosts[in.Node] || r.shows(in.Node, in.ServiceID)
	}
	for _, in := range a.LocalOnly {
		own[in.Node] = true
	}
	for _, f := range e.Diagnosis.Findings {
		named := catalog.SameName(f.Service, a.Service)
		affectsShownHost := hosts[f.Node] && (named || f.Service == "")
		affectsService := named && r.shows(f.Node, "")
		if f.Unsynced && !own[f.Node] && (affectsShownHost || affectsService) {
			found = append(found, f)
		}
	}
	return found
}

// printUnsynced prints the result of [whyRunner.unsynced].
func printUnsynced(w io.Writer, found []client.Finding, age string, all bool) {
	shown := limited(found, shownNames, all)
	for _, f := range shown {
		heading := "is NOT SYNCING"
		if isRefusal(f) {
			heading = "has REJECTED A REGISTRATION"
		}
		fmt.Fprintf(w, "\nThe agent on %s %s (examined %s ago).\n", cli.Printable(f.Node), heading, age)
		fmt.Fprintf(w, "  Why:         %s\n  Action:      %s\n", cli.Printable(f.Summary), cli.Printable(f.Fix))
		fmt.Fprintf(w, "  Run:         %s\n", cli.Printable(strings.TrimSuffix(f.Command+"  #"+onNode(f.RunOn), "  #")))
	}
	if more := found[len(shown):]; len(more) > 0 {
		fmt.Fprintf(w, "\nThere are more such faults on %s. To see each, add -all.\n", cli.Printable(firstNames(nodesOf(more))))
	}
}

// noteContainerFaults names the hosts whose agents may have failed to register a Docker container.
// Such a finding does not always name a service, for example if a label is misspelled. The note is
// therefore printed for any service that has no instances, or that has an instance from a
// container.
func (r *whyRunner) noteContainerFaults(w io.Writer, e examination, instances []client.Instance) {
	isContainer := func(in client.Instance) bool { return strings.HasPrefix(in.ServiceID, "docker-") }
	if e.Diagnosis == nil || (len(instances) > 0 && !slices.ContainsFunc(instances, isContainer)) {
		return
	}
	var found []client.Finding
	for _, f := range e.Diagnosis.Findings {
		if (f.Kind == "docker" || f.Kind == "docker-label") && r.shows(f.Node, r.id) {
			found = append(found, f)
		}
	}
	if len(found) > 0 {
		fmt.Fprintf(w, "Containers may be missing on %s, because of invalid labels or no access to Docker. Run \"muster doctor\" for the details.\n",
			cli.Printable(firstNames(nodesOf(found))))
	}
}

// isRefusal reports whether a finding is that an agent has rejected a registration. Such an agent
// still syncs the instances that it has accepted.
func isRefusal(f client.Finding) bool { return f.Kind == "registration-refused" }

func nodesOf(found []client.Finding) (nodes []string) {
	for _, f := range found {
		nodes = append(nodes, f.Node)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// limited returns at most the first n elements of list, or the whole list if all is set.
func limited[T any](list []T, n int, all bool) []T {
	if all {
		return list
	}
	return list[:min(len(list), n)]
}
