using Cairn.Hosting;

namespace Cairn.Messaging.Tests.ControlPlane;

public sealed class QuorumProbeResultTests
{
    private static readonly MonitorProbeResult A = new("10.0.0.1:3300") { Name = "a", IsReachable = true };
    private static readonly MonitorProbeResult B = new("10.0.0.2:3300") { Name = "b", Problem = "Connection refused" };
    private static readonly MonitorProbeResult C = new("10.0.0.3:3300") { Name = "c" };

    [Fact]
    public void Without_a_quorum_the_unreachable_monitors_are_listed_with_their_addresses()
    {
        Assert.Equal(
            "no quorum: mon.a is running; no response from mon.b (10.0.0.2:3300, Connection refused), "
                + "mon.c (10.0.0.3:3300, timed out); start one of them",
            new QuorumProbeResult([A, B, C]).GetNoQuorumReason()
        );
        Assert.StartsWith(
            "none of the monitors in mon_host answers: 10.0.0.2:3300 (Connection refused); start them, or update mon_host",
            new QuorumProbeResult([B with { Name = "" }]).GetNoQuorumReason(),
            StringComparison.Ordinal
        );
        Assert.EndsWith(
            QuorumProbeResult.ChangedAddressesAdvice,
            new QuorumProbeResult([B with { OtherAddress = "10.9.0.2:3300" }, C]).GetNoQuorumReason(),
            StringComparison.Ordinal
        );
        Assert.StartsWith(
            "no quorum: mon.a, mon.a are running; there is no leader",
            new QuorumProbeResult([A, A]).GetNoQuorumReason(),
            StringComparison.Ordinal
        );
    }

    [Fact]
    public void There_is_a_quorum_if_any_monitor_knows_a_leader() =>
        Assert.Null(new QuorumProbeResult([A with { HasLeader = true }, B, C]).GetNoQuorumReason());
}
