using Cairn.Admin.Volumes;
using Cairn.Control;
using Cairn.Volumes;

namespace Cairn.Cli.Tests.Volumes;

public sealed class LibvirtTests
{
    private static readonly VolumeInfo Volume = new()
    {
        Id = new('a', 32),
        Name = "db",
        Pool = "vms",
        Size = 4096,
        ObjectSize = 4096,
    };

    [Fact]
    public void The_hook_finds_the_modes_of_the_printed_disks_and_ignores_all_others()
    {
        string domain = GetDomain(
            Libvirt.FormatDisk(Volume, "vda"),
            Libvirt.FormatDisk(Volume with { Name = "gfs" }, "sdb", isShared: true),
            Libvirt.FormatDisk(Volume with { Snapshot = "s", SnapshotId = 1 }, "vdb"),
            Libvirt.FormatDisk(Volume, "vdc", server: "host"),
            "<disk type='block'><source dev='/dev/sda'/></disk>",
            "<disk device='cdrom'/>"
        );
        Assert.Equal(
            [("vms/db", false, false), ("vms/gfs", false, true), ("vms/db@s", true, false)],
            Libvirt.ParseDisks(domain).Select(static d => (d.Volume, d.Options.IsReadOnly, d.Options.IsShared))
        );
        Assert.All(Libvirt.ParseDisks(domain), static d => Assert.Equal(Volume.Id[..20], d.Options.Serial));
        Assert.Contains($"name=\"vms/db:serial={Volume.Serial}\"", domain, StringComparison.Ordinal);
    }

    [Fact]
    public void A_disk_that_would_use_the_hosts_cache_is_refused() =>
        ErrorAssert.Is(
            ErrorCode.InvalidArgument,
            Assert.Throws<AdminException>(static () =>
                Libvirt.ParseDisks(GetDomain("<disk><source dev='/dev/cairn/vms/db'/></disk>"))
            ),
            "cache='none'"
        );

    private static string GetDomain(params string[] disks) =>
        $"<domain><devices>{string.Concat(disks)}</devices></domain>";
}
