using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

public sealed class ProtocolNegotiationTests
{
    /// <summary>A version that exists only in this test.</summary>
    private const uint NextVersion = PgProtocol.Newest + 1;

    private readonly TestCluster _cluster = new(3, 2, new PgOptions(), [0, 1, 2]);

    [Fact]
    public void Each_pair_of_replicas_uses_the_newest_common_version_during_an_upgrade_and_a_rollback()
    {
        _cluster.Run();
        Restart(1, NextVersion);
        AssertNegotiated(PgProtocol.Newest, PgProtocol.Newest);

        Restart(0, NextVersion);
        AssertNegotiated(NextVersion, PgProtocol.Newest);

        Restart(2, NextVersion);
        AssertNegotiated(NextVersion, NextVersion);

        Restart(1, PgProtocol.Newest);
        AssertNegotiated(PgProtocol.Newest, NextVersion);
    }

    /// <summary>Restarts an OSD with another version, and checks that it recovers a write that it has missed.</summary>
    private void Restart(int osd, uint version)
    {
        int[] others = [.. Enumerable.Range(0, 3).Where(other => other != osd)];
        _cluster.Down(osd, others);
        _cluster.RunFor(10 * _cluster.Options.ResendMs);
        _cluster.Write("a", $"osd.{osd} changes to version {version}");

        _cluster.Osds[osd].ProtocolVersion = version;
        _cluster.Up(osd, 0, 1, 2);
        _cluster.RunFor(10 * _cluster.Options.ResendMs);
        Assert.Equal(_cluster.GetContent(others[0]), _cluster.GetContent(osd));
    }

    /// <param name="expected">
    /// The versions that the primary uses with osd.1 and osd.2, and that they use with the primary.
    /// </param>
    private void AssertNegotiated(params uint[] expected)
    {
        PgCore primary = _cluster.Primary[_cluster.Pg].Core;
        Assert.Equal(expected, primary.Replicas.Select(replica => primary.Peers[replica].ProtocolVersion));
        Assert.Equal(expected, _cluster.Osds.Skip(1).Select(osd => osd[_cluster.Pg].Core.PrimaryProtocolVersion));
    }
}
