using Cairn.Configuration;
using Cairn.Maps.Monitors;
using Cairn.Messaging.ControlPlane;

namespace Cairn.Messaging.Tests.ControlPlane;

public sealed class MonitorAddressCacheTests : IDisposable
{
    private static readonly MonitorMap Replaced = MonitorMap.Create([
        new MonitorEntry("d", "10.0.0.4:3300", "10.0.0.4:3301"),
    ]);

    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("cairn-mon-addrs-");

    [Fact]
    public void The_next_client_knows_the_current_monitors_until_mon_host_is_edited()
    {
        Create("10.0.0.1:3300", _directory.FullName).Save(Replaced);
        Assert.Equal(
            HostPort.ParseList("10.0.0.1:3300,10.0.0.4:3300"),
            Create("10.0.0.1:3300", _directory.FullName).GetAddresses()
        );
        Assert.Single(Create("10.0.0.2:3300", _directory.FullName).GetAddresses());
    }

    [Fact]
    public void A_directory_that_cannot_be_written_or_a_corrupt_file_is_ignored()
    {
        Create("10.0.0.1:3300", "/proc/cairn").Save(Replaced);
        Create("10.0.0.1:3300", _directory.FullName).Save(Replaced);
        File.WriteAllText(Assert.Single(_directory.GetFiles()).FullName, "10.0.0.1:3300\nnonsense\n");
        Assert.Single(Create("10.0.0.1:3300", _directory.FullName).GetAddresses());
    }

    public void Dispose() => _directory.Delete(recursive: true);

    private static MonitorAddressCache Create(string hosts, string directory) =>
        new(Guid.Empty, HostPort.ParseList(hosts), [directory]);
}
