package recovery

import "time"

const (
	// searchTime is how long a server that is prepared for a recovery looks for a working cluster,
	// without finding a reason to delay, before it recovers. Periods without a leader that are
	// shorter than searchTime are not recorded, because no recovery can begin during them.
	searchTime = 3 * time.Second
	// tick is the polling interval of [Monitor] and [Turn].
	tick = 500 * time.Millisecond
	// leaderRecordInterval is how often a server records on disk that it has a leader. After a
	// crash, the server assumes that it may have had a leader until leaderRecordSlack after the
	// last record. The slack must be shorter than searchTime.
	leaderRecordInterval = 2 * time.Second
	leaderRecordSlack    = leaderRecordInterval + tick
	// statusTimeout limits a request for another server's status.
	statusTimeout = time.Second
	// confirmTries is how often a server asks the other servers whether they also had no leader
	// during one of its past outages. If too few voters have responded by then, it discards the
	// outage.
	confirmTries = 20
	// maxOutages is the number of outages that a server keeps.
	maxOutages = 16
	// maxMoves is the number of former addresses that a server keeps. A limit is needed because a
	// Kubernetes pod gets a new address at each restart.
	maxMoves = 16
	// maxOutdatedTime applies to the old host of a moved server that is started again and finds a
	// leader. Only within this time of its start does it stop in favor of the new host. The time
	// allows for a network that comes up late. A server that has worked for longer may be the one
	// that its operator wants to keep.
	maxOutdatedTime = 5 * time.Minute
	// aloneGrace is how long a server keeps looking for a leader before it stops in favor of a
	// recovered cluster. It applies only if too few voters respond to confirm that the server's own
	// cluster had no leader when the recovery began.
	aloneGrace = 5 * time.Second
	// recheckInterval is the pause before this server repeats a status request whose response gave
	// it no reason to stop. Such requests go to servers of a recovered cluster, and to processes
	// with this server's node ID.
	recheckInterval = 2 * time.Second
	// restartSearchTime is how long a restarted server looks for a recovered cluster before it serves
	// as the leader. It allows for a few round trips in a LAN, and is usually shorter than an
	// election among several servers.
	restartSearchTime = 300 * time.Millisecond
	// decisionLimit is how long a new leader waits for the decision whether a recovered cluster has
	// replaced its own. It allows for three status requests, recheckInterval apart.
	decisionLimit = 5 * time.Second
	// rounding is the most by which the time in a recovered cluster's ID is rounded up.
	rounding = time.Second
	// noticeTime is how long a server whose cluster was replaced by a recovery waits before it
	// stops. The delay lets its message about the recovery leave the host for the other servers.
	noticeTime = 100 * time.Millisecond
	// repeatInterval is how often a server whose recovery is delayed logs the reason again. It is
	// below two minutes, because "muster doctor" quotes only the messages of the last two minutes.
	repeatInterval = time.Minute
)
