using Cairn.Linux;
using Cairn.Maps.Wire;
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
    public void A_host_keeps_its_own_ID_even_if_a_process_died_while_writing_the_file()
    {
        WriteFile("nbd/host-id.new", "left behind");
        string path = Path.Combine(_directory, "nbd", "host-id");

        GuestId devices = EndpointId.IdentifyDevices(path);
        GuestId ofOtherHost = EndpointId.IdentifyDevices(Path.Combine(_directory, "other", "host-id"));

        Assert.Equal(devices, EndpointId.IdentifyDevices(path));
        Assert.NotEqual(devices.Endpoint, ofOtherHost.Endpoint);
    }

    [Fact]
    public void A_truncated_host_ID_is_refused()
    {
        string path = WriteFile("host-id", "short");
        Assert.Throws<IOException>(() => EndpointId.IdentifyDevices(path));
    }

    [Theory]
    [InlineData("file link")]
    [InlineData("directory link")]
    public void A_file_that_is_reached_through_a_link_is_refused(string kind)
    {
        string target = WriteFile("elsewhere/host-id", "0123456789abcdef");
        string path = Path.Combine(_directory, "nbd", "host-id");
        if (kind == "directory link")
        {
            Directory.CreateSymbolicLink(Path.GetDirectoryName(path)!, Path.GetDirectoryName(target)!);
        }
        else
        {
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            File.CreateSymbolicLink(path, target);
        }

        Assert.Throws<IOException>(() => EndpointId.IdentifyDevices(path));
    }

    [Fact]
    public void The_temporary_file_is_not_written_through_a_link()
    {
        string victim = WriteFile("victim", "precious");
        File.CreateSymbolicLink(Path.Combine(_directory, "host-id.new"), victim);
        EndpointId.IdentifyDevices(Path.Combine(_directory, "host-id"));
        Assert.Equal("precious", File.ReadAllText(victim));
    }

    private string WriteFile(string name, string text)
    {
        string path = Path.Combine(_directory, name);
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        File.WriteAllText(path, text);
        return path;
    }

    [Fact]
    public async Task Without_udev_the_symlink_is_created_directly_and_replaces_a_stale_one()
    {
        DeviceSymlinkManager links = CreateLinks(_directory);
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
        string victim = WriteFile("victim", "precious");
        string directory = Path.Combine(_directory, "cairn");
        DeviceSymlinkManager links = CreateLinks(directory);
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

    private static DeviceSymlinkManager CreateLinks(string directory) =>
        new(directory, "/no-udev", static _ => { }, TimeProvider.System, NullLogger.Instance);
}
