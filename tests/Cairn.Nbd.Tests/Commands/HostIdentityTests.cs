using Cairn.Configuration;
using Cairn.Nbd.Commands;

namespace Cairn.Nbd.Tests.Commands;

public sealed class HostIdentityTests
{
    private static readonly string[] Commands =
    [
        "cairn auth add client.host1 mon \"profile volumes pool=POOL\" osd \"profile volumes pool=POOL\"",
        "cairn auth token client.host1",
        "cairn auth join",
        "CAIRN_ID=host1",
    ];

    [Fact]
    public void A_host_uses_its_own_key() => Assert.Equal("host1", HostIdentity.Select("host1", static _ => true));

    [Fact]
    public void A_new_host_does_not_fall_back_to_the_key_of_the_administrator()
    {
        ConfigException error = Assert.Throws<ConfigException>(() =>
            HostIdentity.Select("host1", static id => id == "admin")
        );
        ErrorAssert.Is(ErrorCode.CertificateInvalid, error, Commands);
    }
}
