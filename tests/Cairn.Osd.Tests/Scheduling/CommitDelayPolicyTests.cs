using Cairn.Osd.Scheduling;

namespace Cairn.Osd.Tests.Scheduling;

public sealed class CommitDelayPolicyTests
{
    private readonly CommitDelayPolicy _policy = new();

    [Fact]
    public void Writes_that_arrive_together_are_delayed_for_only_one_iteration()
    {
        Assert.True(ShouldDelay(writes: 5));
        Assert.False(ShouldDelay(writes: 5));
        Assert.True(ShouldDelay(writes: 5));
    }

    [Theory]
    [InlineData(0, 3, 4096, 0)]
    [InlineData(1, 3, 4096, 0)]
    [InlineData(5, 3, 4096, 1)] // Another primary is waiting for this commit.
    [InlineData(5, 1, 4096, 0)] // No replica will acknowledge these, so there may be no further iteration.
    [InlineData(5, 3, 65_536, 0)]
    public void A_commit_is_not_delayed_if_that_gains_nothing_or_blocks_another_OSD(
        int writes,
        int replicas,
        int bytes,
        int others
    )
    {
        Assert.False(ShouldDelay(writes, replicas, bytes, others));
        Assert.False(ShouldDelay(writes, replicas, bytes, others));
    }

    /// <summary>Each useless delay costs the time of a full commit.</summary>
    [Fact]
    public void Delays_back_off_while_no_other_writes_join_and_resume_when_they_do()
    {
        int waited = Enumerable.Range(0, 10_000).Count(_ => RunRound(joining: 0));
        Assert.InRange(waited, 10, 20);

        while (!RunRound(joining: 3))
        {
            // Loop until a delay is tried again.
        }

        Assert.True(RunRound(joining: 3));
    }

    private bool RunRound(int joining) => ShouldDelay(writes: 5) && !ShouldDelay(writes: 0, others: joining);

    private bool ShouldDelay(int writes, int replicas = 3, int bytes = 4096, int others = 0)
    {
        for (int i = 0; i < writes; i++)
        {
            _policy.OnSubmitted();
            _policy.OnWrite(replicas, bytes);
        }

        for (int i = 0; i < others; i++)
        {
            _policy.OnSubmitted();
        }

        return _policy.ShouldDelay();
    }
}
