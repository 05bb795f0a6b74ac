using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Monitor.Raft;

namespace Cairn.Monitor.Tests;

/// <summary>
/// DotNext's Raft uses the system's timers, so an election cannot run in simulated time. This test adds up the timeouts that it is given
/// by default. <c>scripts/bench limits</c> measures real elections.
/// </summary>
public sealed class ElectionTimeTests
{
    [Theory]
    [InlineData(3)]
    [InlineData(5)]
    public void The_default_timeouts_of_one_election_add_up_to_at_most_a_second(int monitors)
    {
        CairnConfig defaults = KnownOptions.LoadConfig(null, "mon.a", [new("fsid", Guid.Empty.ToString())]);
        int electionTimeoutMs = (int)defaults.GetDuration("mon_election_timeout").TotalMilliseconds;
        HostPort address = new("127.0.0.1", 3300);
        MonitorPeer[] members = [.. Enumerable.Range(0, monitors).Select(i => new MonitorPeer($"m{i}", address, address))];

        foreach (MonitorPeer candidate in members)
        {
            RaftSettings settings = new(candidate, "", members, electionTimeoutMs, IsNew: false);
            int silenceMs = settings.GetElectionTimeoutRange(members).Upper;

            // Both the pre-vote and the vote wait for a leader that hangs.
            double votingMs = 2 * settings.ConnectTimeout.TotalMilliseconds;
            Assert.InRange(silenceMs + votingMs, 0, 1000);
        }
    }
}
