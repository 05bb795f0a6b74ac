using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Serving;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Nbd.Tests.Devices;

/// <summary>What the disks of a host leave in its folders.</summary>
public sealed class HostFilesTests : IDisposable
{
    private static readonly DeviceBackend Backend = new("vms/db", 1, "00ff", IsReadOnly: false);

    private readonly string _folder = Directory.CreateTempSubdirectory("cairn-nbd-").FullName;

    public void Dispose() => Directory.Delete(_folder, recursive: true);

    [Fact]
    public void A_process_knows_those_before_it_also_when_one_died_while_it_wrote()
    {
        string path = Path.Combine(_folder, "nbd", "processes");
        Assert.False(OwnProcesses.Enter(path, 1).Contains(2));
        OwnProcesses.Enter(path, ulong.MaxValue);
        File.WriteAllText(path + ".new", "left behind");
        OwnProcesses own = OwnProcesses.Enter(path, 3);
        ulong[] known = [1, ulong.MaxValue, 3];
        Assert.All(known, id => Assert.True(own.Contains(id)));
        Assert.False(own.Contains(2));
    }

    /// <summary>A program of this host that serves a virtual machine may live, and so may every other host.</summary>
    [Fact]
    public void Only_from_dead_processes_of_this_host_is_a_volume_taken_without_a_question()
    {
        string path = Path.Combine(_folder, "processes");
        OwnProcesses.Enter(path, 1);
        OwnProcesses own = OwnProcesses.Enter(path, 2);
        NamespaceWriter before = new("client.host1", 1, "host1", 0, new Epoch(1));
        NamespaceWriter other = new("client.host1", 5, "host1", 0, new Epoch(1));
        Assert.Null(HostCluster.ObjectionToTake(WrittenBy(), shares: false, own));
        Assert.Null(HostCluster.ObjectionToTake(WrittenBy(before), shares: false, own));
        string? why = HostCluster.ObjectionToTake(WrittenBy(before, other), shares: true, own);
        Assert.StartsWith("is written by client.host1 on host1", why, StringComparison.Ordinal);
        Assert.Null(HostCluster.ObjectionToTake(WrittenBy(before, other with { Shares = true }), shares: true, own));
        Assert.NotNull(HostCluster.ObjectionToTake(WrittenBy(before, other with { Shares = true }), shares: false, own));

        // A disk that is there already is worth something only if nobody has written the volume since.
        Assert.Null(HostCluster.ObjectionToGoOn(WrittenBy(before), shares: false, own));
        Assert.Equal("was taken over by another process", HostCluster.ObjectionToGoOn(WrittenBy(), shares: false, own));
        Assert.StartsWith("is written by", HostCluster.ObjectionToGoOn(WrittenBy(other), shares: false, own), StringComparison.Ordinal);
    }

    private static NamespaceState WrittenBy(params NamespaceWriter[] writers) =>
        new(new NamespaceId(1, "volume:v")) { Writers = [.. writers] };

    [Fact]
    public async Task Where_no_udev_runs_the_path_is_made_here_and_replaces_one_that_was_left()
    {
        using FakeDriver driver = new();
        DeviceHosting host = new(
            driver, new RequestBudget(1), new LocalWriters(), TimeProvider.System, NullLogger.Instance, CancellationToken.None);
        DeviceLinks links = new(host, _folder, Path.Combine(_folder, "no-udev"));
        Directory.CreateDirectory(Path.Combine(_folder, "vms"));
        File.CreateSymbolicLink(links.PathOf(Backend), "/dev/nbd3");

        await links.AddAsync(5, Backend);
        Assert.Equal("/dev/nbd5", new FileInfo(Path.Combine(_folder, "vms/db")).LinkTarget);
        links.Remove(3, Backend); // Another device's path by now.
        Assert.NotNull(new FileInfo(links.PathOf(Backend)).LinkTarget);
        links.Remove(5, Backend);
        Assert.Null(new FileInfo(links.PathOf(Backend)).LinkTarget);
    }
}
