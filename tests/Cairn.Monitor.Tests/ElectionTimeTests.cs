namespace Cairn.Monitor.Tests;

/// <summary>
/// Checks how long a command waits when monitors fail. The limits are constants, so that a slower default fails here.
/// DotNext's Raft uses the system's timers, so an election is modeled from the timeouts that it is given.
/// <c>scripts/bench limits</c> measures real ones.
/// </summary>
public sealed class ElectionTimeTests
{
    [Theory]
    [InlineData(3, 0, MonitorFault.Killed, 700)]
    [InlineData(3, 1, MonitorFault.Killed, 700)]
    [InlineData(5, 0, MonitorFault.Killed, 700)]
    [InlineData(3, 0, MonitorFault.Hung, 1000)]
    [InlineData(3, 1, MonitorFault.Hung, 1000)]
    [InlineData(5, 0, MonitorFault.Hung, 1000)]
    public async Task A_command_reaches_the_next_leader_within_a_second(
        int monitors,
        int leader,
        MonitorFault fault,
        int limitMs
    )
    {
        await using SimulatedQuorum quorum = new(monitors, leader);
        Assert.Equal(0, await quorum.MeasureCallAsync());

        // The last monitor has the longest election timeout.
        quorum.FailLeader(fault, successor: monitors - 1);

        Assert.InRange(await quorum.MeasureCallAsync(), 300, limitMs);
    }

    [Theory]
    [InlineData(MonitorFault.Killed, true, 0)]
    [InlineData(MonitorFault.Hung, false, 100)]
    [InlineData(MonitorFault.Hung, true, 500)]
    public async Task A_failed_follower_delays_one_command_by_at_most_half_a_second(
        MonitorFault fault,
        bool hasReplied,
        int limitMs
    )
    {
        await using SimulatedQuorum quorum = new(count: 3, leader: 2);
        if (hasReplied)
        {
            await quorum.MeasureCallAsync();
        }

        quorum.Faults[0] = fault;

        Assert.InRange(await quorum.MeasureCallAsync(), 0, limitMs);
        Assert.Equal(0, await quorum.MeasureCallAsync());
    }

    [Theory]
    [InlineData(10, 100)]
    [InlineData(1600, 1000)]
    [InlineData(6400, 1000)]
    public async Task A_command_completes_within_a_second_of_the_return_of_the_monitors(int outageMs, int limitMs)
    {
        await using SimulatedQuorum quorum = new(count: 3, leader: 2);
        Array.Fill(quorum.Faults, MonitorFault.Killed);

        quorum.Schedule(TimeSpan.FromMilliseconds(outageMs), () => Array.Fill(quorum.Faults, MonitorFault.None));

        Assert.InRange(await quorum.MeasureCallAsync(), outageMs, outageMs + limitMs);
    }
}
