using System.Text.Json.Nodes;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Osd.Disks;
using Cairn.Store;
using Cairn.Store.Tools;

namespace Cairn.Osd.Tests.Disks;

/// <summary>Tests with a simulated host whose disks are files and whose <c>/sys</c> is a directory.</summary>
public sealed class DiskTests : IDisposable
{
    private const long Bytes = 2L << 30;
    private static readonly StoreIdentity Osd1 = new(Guid.NewGuid(), Guid.NewGuid(), 1);

    private readonly string _host = Directory.CreateTempSubdirectory("cairn-disks-").FullName;
    private readonly Dictionary<string, string> _sysfsPaths = [];

    public void Dispose() => Directory.Delete(_host, recursive: true);

    [Fact]
    public async Task Only_an_entire_empty_disk_is_free()
    {
        AddDisk("sda");
        WriteMarker(AddDisk("sdb"), 1080);
        WriteMarker(AddDisk("sdc"), Bytes - 8192); // Some RAID formats write their signature here.
        AddDisk("sdd");
        AddDisk("sdd1", "sdd/sdd1", "partition");
        AddDisk("sde", "sde", "holders/dm-0");
        AddDisk("dm-0", "dm-0", "slaves/sde");
        AddDisk("sdf", "sdf", "removable");
        AddDisk("nbd0");
        string directory = CreateStore(AddDisk("sdg"), Osd1);
        CreateStore(AddDisk("sdh"), Osd1 with { Fsid = Guid.NewGuid() });

        await using ObjectStore running = await ObjectStore.OpenAsync(
            directory,
            new StoreOptions(),
            TestContext.Current.CancellationToken
        );
        Assert.Equal(
            [
                "sda ",
                "sdb contains a file system or other data",
                "sdc contains a file system or other data",
                "sdd has partitions",
                "sde is in use by another block device",
                "sdf is removable",
                "sdg osd.1",
                "sdh osd.1 of another cluster",
            ],
            new DiskInventory(Path.Combine(_host, "dev"), _sysfsPaths.GetValueOrDefault, Osd1.Fsid)
                .List()
                .Select(static d => $"{Path.GetFileName(d.Path)} {d.UnavailableReason}")
        );

        // A reinstalled host has no configuration yet, and must not call its own disks foreign.
        Assert.Contains(
            $"osd.1 of cluster {Osd1.Fsid}",
            new DiskInventory(Path.Combine(_host, "dev"), _sysfsPaths.GetValueOrDefault, Guid.Empty)
                .List()
                .Select(static d => d.UnavailableReason)
        );
        Assert.Throws<StoreInUseException>(() => DiskTool.OpenExclusive(Path.Combine(_host, "dev/sdg")));
    }

    [Fact]
    public void The_JSON_list_names_the_OSD_and_the_role_only_for_disks_of_this_cluster()
    {
        AddDisk("sda");
        CreateStore(AddDisk("sdb"), Osd1);
        CreateStore(AddDisk("sdc"), Osd1 with { Fsid = Guid.NewGuid() });
        DiskInventory inventory = new(Path.Combine(_host, "dev"), _sysfsPaths.GetValueOrDefault, Osd1.Fsid);
        List<InspectedDisk> disks = inventory.Inspect();
        DiskContent encryptedDb = new(DiskContentKind.WalAndIndex, Osd1) { IsEncrypted = true };
        disks.Add(disks[1] with { Content = encryptedDb });

        using MemoryStream output = new();
        DiskJson.Write(output, disks, Osd1.Fsid);

        JsonArray json = JsonNode.Parse(output.ToArray())!.AsArray();
        Assert.Equal(Path.Combine(_host, "dev/sdb"), (string?)json[1]!["path"]);
        Assert.Equal([true, false, false, false], json.Select(static disk => (bool)disk!["free"]!));
        Assert.Equal([null, 1, null, 1], json.Select(static disk => (int?)disk!["osd"]));
        Assert.Equal([null, "data", null, "db"], json.Select(static disk => (string?)disk!["role"]));
        Assert.Equal([null, false, null, true], json.Select(static disk => (bool?)disk!["encrypted"]));
    }

    [Fact]
    public void A_wiped_disk_accepts_a_new_store()
    {
        string disk = AddDisk("sda");
        CreateStore(disk, Osd1);
        WriteMarker(disk, Bytes - 1);
        using (LockedDisk claimed = DiskTool.OpenExclusive(disk))
        {
            Assert.Equal(Osd1, claimed.Content.Owner);
            claimed.Wipe();
        }

        Assert.Equal(DiskContentKind.Empty, DiskTool.Inspect(disk).Kind);
        CreateStore(disk, Osd1);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Wiping_a_directory_deletes_only_the_store(bool separateFiles)
    {
        ObjectStore.Create(_host, Osd1, new StoreOptions { CapacityBytes = 64 << 20, SeparateFiles = separateFiles });
        Directory.CreateDirectory(Path.Combine(_host, "photos/data"));
        using (LockedDisk claimed = DiskTool.OpenExclusive(_host))
        {
            Assert.Equal(Osd1, claimed.Content.Owner);
            claimed.Wipe();
        }

        Assert.Equal(["photos"], Directory.EnumerateFileSystemEntries(_host).Select(Path.GetFileName));
        Assert.Throws<StoreFormatException>(() => DiskTool.OpenExclusive(Path.Combine(_host, "photos")));
    }

    [Fact]
    public void A_disk_is_wiped_without_confirmation_only_if_the_cluster_no_longer_uses_it()
    {
        DiskContent store = new(DiskContentKind.Store, Osd1);
        Assert.Contains(
            "cairn osd replace 1",
            GetRefusalReason(store, new OsdState { Uuid = Osd1.OsdUuid }),
            StringComparison.Ordinal
        );
        Assert.Null(GetRefusalReason(store, new OsdState { Uuid = Osd1.OsdUuid, Destroyed = true }));
        Assert.Null(GetRefusalReason(store, new OsdState { Uuid = Guid.NewGuid() }));
        Assert.Null(GetRefusalReason(store, null));
        Assert.NotNull(GetRefusalReason(store with { Owner = Osd1 with { Fsid = Guid.NewGuid() } }, null));
        Assert.NotNull(GetRefusalReason(new DiskContent(DiskContentKind.Other), null));
        Assert.NotNull(GetRefusalReason(new DiskContent(DiskContentKind.Unreadable), null));
    }

    private static string? GetRefusalReason(DiskContent content, OsdState? osd1) =>
        ZapPolicy.GetRefusalReason(
            content,
            Osd1.Fsid,
            new OsdMap
            {
                Fsid = Osd1.Fsid,
                Epoch = new Epoch(1),
                Crush = CrushMap.CreateDefault(),
                Osds = [null, osd1],
            },
            pgs: []
        );

    private static void WriteMarker(string disk, long at)
    {
        using FileStream file = File.OpenWrite(disk);
        file.Position = at;
        file.WriteByte(1);
    }

    private string CreateStore(string disk, StoreIdentity identity)
    {
        string directory = Path.Combine(_host, $"osd-{Guid.NewGuid()}");
        ObjectStore.Create(directory, identity, new StoreOptions { BlockDevice = disk });
        return directory;
    }

    private string AddDisk(string name, string? sysfsPath = null, string? attribute = null)
    {
        string node = Path.Combine(Directory.CreateDirectory(Path.Combine(_host, "dev")).FullName, name);
        using (FileStream file = File.Create(node))
        {
            file.SetLength(Bytes);
        }

        string sys = _sysfsPaths[node] = Directory
            .CreateDirectory(Path.Combine(_host, "sys", sysfsPath ?? name))
            .FullName;
        File.WriteAllText(Path.Combine(sys, "size"), $"{Bytes / 512}\n");
        if (attribute is not null)
        {
            Directory.CreateDirectory(Path.GetDirectoryName(Path.Combine(sys, attribute))!);
            File.WriteAllText(Path.Combine(sys, attribute), "1\n");
        }

        return node;
    }
}
