using Cairn.Crush;
using Cairn.Maps;
using Cairn.Osd.Disks;
using Cairn.Store;
using Cairn.Store.Tools;

namespace Cairn.Osd.Tests.Disks;

/// <summary>A host whose disks are files, and whose <c>/sys</c> is a folder.</summary>
public sealed class DiskTests : IDisposable
{
    private const long Bytes = 2L << 30;
    private static readonly StoreIdentity Osd1 = new(Guid.NewGuid(), Guid.NewGuid(), 1);

    private readonly string _host = Directory.CreateTempSubdirectory("cairn-disks-").FullName;
    private readonly Dictionary<string, string> _inSys = [];

    public void Dispose() => Directory.Delete(_host, recursive: true);

    [Fact]
    public async Task Only_a_whole_disk_with_nothing_on_it_is_free()
    {
        AddDisk("sda");
        Mark(AddDisk("sdb"), 1080);
        Mark(AddDisk("sdc"), Bytes - 8192); // As some kinds of RAID do.
        AddDisk("sdd");
        AddDisk("sdd1", "sdd/sdd1", "partition");
        AddDisk("sde", "sde", "holders/dm-0");
        AddDisk("dm-0", "dm-0", "slaves/sde");
        AddDisk("sdf", "sdf", "removable");
        AddDisk("nbd0");
        string folder = MakeStore(AddDisk("sdg"), Osd1);
        MakeStore(AddDisk("sdh"), Osd1 with { Fsid = Guid.NewGuid() });

        await using ObjectStore running = await ObjectStore.OpenAsync(folder, new StoreOptions(), TestContext.Current.CancellationToken);
        Assert.Equal(
            [
                "sda ", "sdb holds a file system or other data", "sdc holds a file system or other data", "sdd has partitions",
                "sde is a part of another device", "sdf is removable", "sdg osd.1", "sdh osd.1 of another cluster",
            ],
            new DiskSurvey(Path.Combine(_host, "dev"), _inSys.GetValueOrDefault, Osd1.Fsid).List()
                .Select(static d => $"{Path.GetFileName(d.Path)} {d.Use}"));
        Assert.Throws<StoreInUseException>(() => DiskTool.Claim(Path.Combine(_host, "dev/sdg")));
    }

    [Fact]
    public void A_disk_that_was_wiped_takes_a_new_store()
    {
        string disk = AddDisk("sda");
        MakeStore(disk, Osd1);
        Mark(disk, Bytes - 1);
        using (ClaimedDisk claimed = DiskTool.Claim(disk))
        {
            Assert.Equal(Osd1, claimed.Content.Owner);
            claimed.Wipe();
        }

        Assert.Equal(DiskKind.Empty, DiskTool.Look(disk).Kind);
        MakeStore(disk, Osd1);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Of_a_folder_only_the_store_is_deleted(bool separateFiles)
    {
        ObjectStore.Create(_host, Osd1, new StoreOptions { CapacityBytes = 64 << 20, SeparateFiles = separateFiles });
        Directory.CreateDirectory(Path.Combine(_host, "photos/data"));
        using (ClaimedDisk claimed = DiskTool.Claim(_host))
        {
            Assert.Equal(Osd1, claimed.Content.Owner);
            claimed.Wipe();
        }

        Assert.Equal(["photos"], Directory.EnumerateFileSystemEntries(_host).Select(Path.GetFileName));
        Assert.Throws<StoreFormatException>(() => DiskTool.Claim(Path.Combine(_host, "photos")));
    }

    [Fact]
    public void A_disk_is_wiped_without_a_question_only_if_the_cluster_has_given_it_up()
    {
        DiskContent store = new(DiskKind.Store, Osd1);
        Assert.Contains("still counts on", Judge(store, new OsdState { Uuid = Osd1.OsdUuid }), StringComparison.Ordinal);
        Assert.Null(Judge(store, new OsdState { Uuid = Osd1.OsdUuid, Destroyed = true }));
        Assert.Null(Judge(store, new OsdState { Uuid = Guid.NewGuid() }));
        Assert.Null(Judge(store, null));
        Assert.NotNull(Judge(store with { Owner = Osd1 with { Fsid = Guid.NewGuid() } }, null));
        Assert.NotNull(Judge(new DiskContent(DiskKind.Other), null));
        Assert.NotNull(Judge(new DiskContent(DiskKind.Unreadable), null));
    }

    private static string? Judge(DiskContent content, OsdState? osd1) => ZapJudge.Objection(
        content, Osd1.Fsid, new OsdMap { Fsid = Osd1.Fsid, Epoch = new Epoch(1), Crush = CrushMap.CreateDefault(), Osds = [null, osd1] });

    private static void Mark(string disk, long at)
    {
        using FileStream file = File.OpenWrite(disk);
        file.Position = at;
        file.WriteByte(1);
    }

    private string MakeStore(string disk, StoreIdentity identity)
    {
        string folder = Path.Combine(_host, $"osd-{Guid.NewGuid()}");
        ObjectStore.Create(folder, identity, new StoreOptions { BlockDevice = disk });
        return folder;
    }

    private string AddDisk(string name, string? inSys = null, string? trait = null)
    {
        string node = Path.Combine(Directory.CreateDirectory(Path.Combine(_host, "dev")).FullName, name);
        using (FileStream file = File.Create(node))
        {
            file.SetLength(Bytes);
        }

        string sys = _inSys[node] = Directory.CreateDirectory(Path.Combine(_host, "sys", inSys ?? name)).FullName;
        File.WriteAllText(Path.Combine(sys, "size"), $"{Bytes / 512}\n");
        if (trait is not null)
        {
            Directory.CreateDirectory(Path.GetDirectoryName(Path.Combine(sys, trait))!);
            File.WriteAllText(Path.Combine(sys, trait), "1\n");
        }

        return node;
    }
}
