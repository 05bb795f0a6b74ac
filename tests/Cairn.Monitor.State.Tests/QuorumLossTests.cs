using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

/// <summary>
/// Each monitor's history has one character per second: L with a leader, a dot without one, z while it is suspended,
/// and x while it is not running. The first monitor is the leader at the end.
/// </summary>
public sealed class QuorumLossTests
{
    private readonly World _world = World.WithOsds(1);

    [Theory]
    [InlineData("LLL..........LL", "LLxxxxxxxxx..LL", "xxxxxxxxxxxxxxx")] // The survivor is elected.
    [InlineData("LLxxxxxxxxx..LL", "LLL..........LL", "xxxxxxxxxxxxxxx")] // The returning monitor is elected.
    [InlineData("LLL..........LL", "LLL..........LL", "L.............L")] // All were cut off from each other.
    [InlineData("LLL..........LL", "LLzzzzzzzzL..LL", "LLzzzzzzzzzzzzz")] // The others were suspended.
    public void An_outage_is_logged_once_with_its_start(string a, string b, string c)
    {
        HealthUpdate update = Evaluate(a, b, c)!;

        HealthRecord lost = update.Changes[0];
        Assert.Equal(
            (QuorumLossPolicy.Code, HealthSeverity.HealthErr, 2000),
            (lost.Code, lost.Severity, lost.SinceUnixMs)
        );

        _world.Apply(new Change { HealthUpdate = update });
        Assert.Empty(_world.State.Log.RaisedChecks);
        Assert.Null(Evaluate(a, b, c));
    }

    [Fact]
    public void A_restart_of_all_monitors_is_logged() => Assert.NotNull(Evaluate("Lxx..LL", "Lxx..LL", "Lxxxxxx"));

    [Theory]
    [InlineData("LLL..LL", "LLL..LL", "LLxxxxx")] // An election.
    [InlineData("L........LLLLL.LL", "LLLLLLLLLLLLLL.LL", "LLLLLLLLLLLLLxxxx")] // One monitor was cut off.
    [InlineData("LLLLLLLLLLx.LL", "LLLLLx.LLLLLLL", "Lx.LLLLLLLLLLL")] // A rolling restart.
    [InlineData("Lx.LLLLLLLLLLL", "LLLLLx.LLLLLLL", "LLLLLLLLLLx.LL")]
    [InlineData("........LL", "........LL", "........LL")] // A new cluster.
    public void Nothing_is_logged_unless_a_majority_had_no_leader_at_the_same_time(string a, string b, string c) =>
        Assert.Null(Evaluate(a, b, c));

    /// <returns>What the monitor answers at the end of its history.</returns>
    private static LeaderlessPeriod? Replay(string history)
    {
        QuorumObserver observer = new(startedAtMs: 0, isRestart: false);
        foreach ((int second, char state) in history.Index())
        {
            if (state == 'x')
            {
                observer = new QuorumObserver(startedAtMs: (second + 1) * 1000L, isRestart: true);
            }
            else if (state != 'z')
            {
                observer.Observe(hasLeader: state == 'L', nowMs: second * 1000L);
            }
        }

        return history[^1] is 'x' or 'z' ? null : observer.Describe(history.Length * 1000L);
    }

    private HealthUpdate? Evaluate(params string[] histories)
    {
        LeaderlessPeriod? own = Replay(histories[0]);
        if (own is null)
        {
            return null;
        }

        IEnumerable<LeaderlessPeriod> others = histories.Skip(1).Select(Replay).OfType<LeaderlessPeriod>();
        long nowUnixMs = histories[0].Length * 1000L;
        return QuorumLossPolicy.Evaluate(
            own,
            others,
            histories.Length,
            _world.State.Log,
            _world.State.ClockMs,
            nowUnixMs
        );
    }
}
