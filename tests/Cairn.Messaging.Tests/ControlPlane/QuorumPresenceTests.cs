using Cairn.Hosting;

namespace Cairn.Messaging.Tests.ControlPlane;

public sealed class QuorumPresenceTests
{
    private static readonly MonitorPresence A = new("10.0.0.1:3300") { Name = "a", Answers = true };
    private static readonly MonitorPresence B = new("10.0.0.2:3300") { Name = "b", Problem = "Connection refused" };
    private static readonly MonitorPresence C = new("10.0.0.3:3300") { Name = "c" };

    [Fact]
    public void Monitors_that_are_too_old_to_tell_are_not_said_to_lack_a_quorum_if_they_are_enough()
    {
        MonitorPresence old = A with { IsTooOldToTell = true };
        Assert.Null(new QuorumPresence([old, old, B]).WhyNone());
        Assert.NotNull(new QuorumPresence([old, B, B]).WhyNone());
    }

    [Fact]
    public void Without_a_quorum_those_that_are_missing_are_named_with_where_they_should_be()
    {
        Assert.Equal(
            "no quorum: mon.a answers, no answer from mon.b (10.0.0.2:3300, Connection refused), mon.c (10.0.0.3:3300): start one of them",
            new QuorumPresence([A, B, C]).WhyNone());
        Assert.Equal(
            "no quorum: no answer from 10.0.0.2:3300 (Connection refused): start it", new QuorumPresence([B with { Name = "" }]).WhyNone());
        Assert.StartsWith(
            "no quorum: mon.a, mon.a answer, but know no leader", new QuorumPresence([A, A]).WhyNone(), StringComparison.Ordinal);
    }

    [Fact]
    public void Where_one_knows_a_leader_there_is_a_quorum() =>
        Assert.Null(new QuorumPresence([A with { KnowsLeader = true }, B, C]).WhyNone());
}
