using Cairn.Client;
using Cairn.Linux;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Serving;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Nbd.Tests.Devices;

/// <summary>Tests the files that a host keeps for its attached devices.</summary>
public sealed class HostFileTests : IDisposable
{
    private static readonly DeviceBackendId Backend = new("vms/db", 1, "00ff", IsReadOnly: false);

    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-nbd-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact]
    public void A_process_knows_its_predecessors_even_if_one_died_while_writing_the_file()
    {
        string path = Path.Combine(_directory, "nbd", "processes");
        Assert.False(LocalClientIdSet.Register(path, 1).Contains(2));
        LocalClientIdSet.Register(path, ulong.MaxValue);
        File.WriteAllText(path + ".new", "left behind");
        LocalClientIdSet own = LocalClientIdSet.Register(path, 3);
        ulong[] known = [1, ulong.MaxValue, 3];
        Assert.All(known, id => Assert.True(own.Contains(id)));
        Assert.False(own.Contains(2));
    }

    [Theory]
    [InlineData("file link")]
    [InlineData("directory link")]
    public void A_file_that_is_reached_through_a_link_is_refused(string kind)
    {
        string target = WriteFile("elsewhere/processes", "1");
        string path = Path.Combine(_directory, "nbd", "processes");
        if (kind == "directory link")
        {
            Directory.CreateSymbolicLink(Path.GetDirectoryName(path)!, Path.GetDirectoryName(target)!);
        }
        else
        {
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            File.CreateSymbolicLink(path, target);
        }

        Assert.Throws<IOException>(() => LocalClientIdSet.Register(path, 2));
    }

    [Fact]
    public void The_temporary_file_is_not_written_through_a_link()
    {
        string victim = WriteFile("victim", "precious");
        File.CreateSymbolicLink(Path.Combine(_directory, "processes.new"), victim);
        LocalClientIdSet.Register(Path.Combine(_directory, "processes"), 1);
        Assert.Equal("precious", File.ReadAllText(victim));
    }

    private string WriteFile(string name, string text)
    {
        string path = Path.Combine(_directory, name);
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        File.WriteAllText(path, text);
        return path;
    }

    /// <summary>
    /// A process on this host that serves a virtual machine may still be alive, as may any other host.
    /// </summary>
    [Fact]
    public void A_lock_is_taken_over_without_confirmation_only_from_dead_processes_of_this_host()
    {
        string path = Path.Combine(_directory, "processes");
        LocalClientIdSet.Register(path, 1);
        LocalClientIdSet own = LocalClientIdSet.Register(path, 2);
        NamespaceLockOwner before = new("client.host1", 1, "host1", default, 1, "", IsShared: false);
        NamespaceLockOwner other = before with { ClientId = 5 };
        Assert.Null(DeviceVolumeProvider.FindAcquireConflict(CreateLockedState(), isShared: false, own));
        Assert.Null(DeviceVolumeProvider.FindAcquireConflict(CreateLockedState(before), isShared: false, own));
        string? conflict = DeviceVolumeProvider.FindAcquireConflict(
            CreateLockedState(before, other),
            isShared: true,
            own
        );
        Assert.StartsWith("is locked by client.host1 on host1", conflict, StringComparison.Ordinal);
        Assert.Null(
            DeviceVolumeProvider.FindAcquireConflict(
                CreateLockedState(before, other with { IsShared = true }),
                isShared: true,
                own
            )
        );
        Assert.NotNull(
            DeviceVolumeProvider.FindAcquireConflict(
                CreateLockedState(before, other with { IsShared = true }),
                isShared: false,
                own
            )
        );

        // An existing device can be resumed only if no other client has written to the volume since.
        Assert.Null(DeviceVolumeProvider.FindResumeConflict(CreateLockedState(before), isShared: false, own));
        Assert.Equal(
            "was taken over by another process",
            DeviceVolumeProvider.FindResumeConflict(CreateLockedState(), isShared: false, own)
        );
        Assert.StartsWith(
            "is locked by",
            DeviceVolumeProvider.FindResumeConflict(CreateLockedState(other), isShared: false, own),
            StringComparison.Ordinal
        );
    }

    private static NamespaceLock CreateLockedState(params NamespaceLockOwner[] owners) => new(1, owners, []);

    [Fact]
    public async Task Without_udev_the_symlink_is_created_directly_and_replaces_a_stale_one()
    {
        using FakeDriver driver = new();
        DeviceContext host = new(
            driver,
            new RequestBudget(1),
            new LocalWriterRegistry(),
            TimeProvider.System,
            NullLogger.Instance,
            CancellationToken.None
        );
        DeviceSymlinkManager links = new(host, _directory, Path.Combine(_directory, "no-udev"));
        Directory.CreateDirectory(Path.Combine(_directory, "vms"));
        File.CreateSymbolicLink(links.GetLinkPath(Backend), "/dev/nbd3");

        await links.AddAsync(5, Backend);
        Assert.Equal("/dev/nbd5", new FileInfo(Path.Combine(_directory, "vms/db")).LinkTarget);
        links.Remove(3, Backend); // The symlink now belongs to another device.
        Assert.NotNull(new FileInfo(links.GetLinkPath(Backend)).LinkTarget);
        links.Remove(5, Backend);
        Assert.Null(new FileInfo(links.GetLinkPath(Backend)).LinkTarget);
    }

    /// <summary>Another program may have attached a device under such a name.</summary>
    [Theory]
    [InlineData("../victim")]
    [InlineData("vms/../../victim")]
    [InlineData("{0}/victim")]
    public async Task A_symlink_never_leaves_its_directory(string name)
    {
        using FakeDriver driver = new();
        DeviceContext host = new(
            driver,
            new RequestBudget(1),
            new LocalWriterRegistry(),
            TimeProvider.System,
            NullLogger.Instance,
            CancellationToken.None
        );
        string victim = WriteFile("victim", "precious");
        string directory = Path.Combine(_directory, "cairn");
        DeviceSymlinkManager links = new(host, directory, Path.Combine(_directory, "no-udev"));
        await links.AddAsync(
            5,
            Backend with
            {
                Volume = name.Replace("{0}", _directory, StringComparison.Ordinal),
                Id = "../../victim",
            }
        );
        Assert.Null(new FileInfo(victim).LinkTarget);
        Assert.Equal("/dev/nbd5", new FileInfo(Assert.Single(Directory.GetFileSystemEntries(directory))).LinkTarget);
    }
}
