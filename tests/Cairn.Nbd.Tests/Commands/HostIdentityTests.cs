using Cairn.Configuration;
using Cairn.Nbd.Commands;

namespace Cairn.Nbd.Tests.Commands;

public sealed class HostIdentityTests
{
    private static readonly string[] Commands =
    [
        "cairn auth add client.host1 mon \"profile volumes pool=POOL\" osd \"profile volumes pool=POOL\"",
        "cairn auth token client.host1", "cairn auth join", "CAIRN_ID=host1",
    ];

    [Theory]
    [InlineData(false, "admin", "host1")]
    [InlineData(true, "host1")]
    public void A_host_uses_its_own_key(bool wasUpgraded, params string[] keys) =>
        Assert.Equal(new HostIdentity("host1", null), HostIdentity.Select("host1", id => keys.Contains(id), wasUpgraded));

    [Fact]
    public void A_new_host_does_not_fall_back_to_the_key_of_the_administrator()
    {
        ConfigException error =
            Assert.Throws<ConfigException>(() => HostIdentity.Select("host1", static id => id == "admin", wasUpgraded: false));
        ErrorAssert.Is(ErrorCode.CertificateInvalid, error, Commands);
    }

    /// <summary>A key under the host's name may be one that can only create OSDs.</summary>
    [Fact]
    public void An_upgraded_host_keeps_running_as_the_administrator_with_a_warning()
    {
        HostIdentity identity = HostIdentity.Select("host1", static _ => true, wasUpgraded: true);
        Assert.Equal("admin", identity.Id);
        ErrorAssert.Mentions(identity.Warning, ["client.admin", .. Commands]);
    }
}
