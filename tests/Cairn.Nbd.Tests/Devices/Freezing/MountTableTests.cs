using Cairn.Nbd.Devices.Freezing;

namespace Cairn.Nbd.Tests.Devices.Freezing;

public sealed class MountTableTests
{
    /// <summary>One disk has a partition with an encrypted device on it, and there is a second disk.</summary>
    [Fact]
    public void File_systems_are_found_on_partitions_and_stacked_devices()
    {
        DirectoryInfo blocks = Directory.CreateTempSubdirectory("cairn-blocks-");
        try
        {
            Add("nbd1", "43:32");
            Add("nbd1/nbd1p1", "43:33", "partition");
            Add("nbd1p1", "43:33", "partition");
            Add("nbd1p1/holders/dm-3", "");
            Add("dm-3", "254:3");
            Add("nbd2", "43:64");
            MountTable table = new(
                [
                    "22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw",
                    "40 22 43:33 / /srv/my\\040disk rw shared:5 - ext4 /dev/nbd1p1 rw",
                    "41 22 43:33 /sub /srv/again rw - ext4 /dev/nbd1p1 rw",
                    "42 22 254:3 / /srv/safe rw shared:6 master:1 - xfs /dev/mapper/safe rw",
                    "43 22 0:50 / /srv/tree rw - btrfs /dev/nbd2 rw",
                ],
                blocks.FullName
            );
            Assert.Equal(["/srv/my disk", "/srv/safe"], table.FindMounts("nbd1"));
            Assert.Equal(["/srv/tree"], table.FindMounts("nbd2"));
            Assert.Empty(table.FindMounts("nbd3"));
        }
        finally
        {
            blocks.Delete(recursive: true);
        }

        void Add(string device, string number, string? mark = null)
        {
            DirectoryInfo directory = blocks.CreateSubdirectory(device);
            File.WriteAllText(Path.Combine(directory.FullName, "dev"), number + "\n");
            File.WriteAllText(Path.Combine(directory.FullName, mark ?? "size"), "1\n");
        }
    }
}
