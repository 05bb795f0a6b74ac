using Cairn.Store.Devices;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests;

/// <summary>Tests that a bad copy of a record that the store keeps twice is reported and rewritten.</summary>
public sealed class MetadataCopyTests
{
    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        MaxWalBytes = 1 << 20,
        WalFileBytes = 256 << 10,
        IndexMemoryBytes = 8 << 20,
        IndexPool = new Index.IndexCache.Pool(),
    };

    private readonly FaultStorage _disk = new();

    [Theory]
    [InlineData("superblock", 0)]
    [InlineData("superblock", 1)]
    [InlineData("manifest", 0)]
    [InlineData("manifest", 1)]
    [InlineData("pair", 0)]
    [InlineData("pair", 1)]
    public async Task A_damaged_copy_of_a_file_fails_fsck_until_a_start_rewrites_it(string name, int copy)
    {
        ObjectStore.Create(FaultDevice.CreatePair(_disk), TemporaryStore.Identity, Options);
        DamageFile(FaultDevice.OpenPair(_disk), name, copy);
        string expected = $"copy {copy + 1} of fast:{name} is damaged";

        Assert.StartsWith(expected, Assert.Single(RunFsck().Errors), StringComparison.Ordinal);
        Assert.Equal([new MetadataRepair(expected, WasDamaged: true, IsRewritten: true)], await StartAndKillAsync());
        Assert.Empty(RunFsck().Errors);
    }

    [Fact]
    public async Task An_unreadable_copy_is_rewritten()
    {
        ObjectStore.Create(_disk, TemporaryStore.Identity, Options);
        bool isRewritten = false;
        int reads = 0;
        _disk.Fault = (call, name) =>
        {
            if (name != "superblock" || isRewritten)
            {
                return;
            }

            isRewritten = call == DiskCall.Write;
            if (call != DiskCall.Read)
            {
                return;
            }

            // The two copies are read in turn.
            reads++;
            if (reads % 2 == 0)
            {
                throw new IOException("bad sector");
            }
        };

        await using ObjectStore store = ObjectStore.Open(_disk, Options);

        Assert.True(isRewritten);
        Assert.Equal("copy 2 of superblock is damaged (bad sector)", Assert.Single(store.MetadataRepairs).Problem);
    }

    [Fact]
    public async Task An_unreadable_copy_of_the_file_table_is_rewritten()
    {
        IBlockFile file = FaultDevice.Create(_disk);
        ObjectStore.Create(new DeviceStorage(file), TemporaryStore.Identity, Options);
        var device = new BadSectorDevice(file, DeviceLayout.Create(file.Length).GetSlotOffset(0));

        await using ObjectStore store = ObjectStore.Open(new DeviceStorage(device), Options);

        Assert.True(device.IsRewritten);
        Assert.EndsWith("(bad sector)", Assert.Single(store.MetadataRepairs).Problem, StringComparison.Ordinal);
    }

    /// <summary>A power loss can tear a copy of the file table, so a bad checksum there is not an error.</summary>
    [Theory]
    [InlineData(0, FaultDevice.Name)]
    [InlineData(1, FaultDevice.FastName)]
    public async Task A_damaged_copy_of_the_file_table_is_noted_by_fsck_and_rewritten(int slot, string device)
    {
        ObjectStore.Create(FaultDevice.CreatePair(_disk), TemporaryStore.Identity, Options);
        FaultDevice.DamageFileTable(_disk, slot, device);
        string expected = $"copy {slot + 1} of the file table of {device} is damaged, or was torn by a power loss";

        FsckReport report = RunFsck();
        Assert.Empty(report.Errors);
        Assert.Contains(report.Notes, note => note.StartsWith(expected, StringComparison.Ordinal));
        Assert.Equal([new MetadataRepair(expected, WasDamaged: true, IsRewritten: true)], await StartAndKillAsync());
        Assert.Empty(await StartAndKillAsync());
    }

    [Fact]
    public void A_file_table_that_a_kill_left_in_one_copy_is_written_to_the_other()
    {
        using var before = new DeviceStorage(FaultDevice.Create(_disk));
        int eventsBefore = _disk.EventCount;
        before.Open("a", create: true).Dispose();
        before.SyncDirectory("");
        FaultStorage killed = FaultStorage.CreateAfterKill(_disk.Events, at: eventsBefore + 1);

        BadCopy outdated = Assert.Single(OpenDevice(killed).FindBadCopies());
        Assert.Equal(CopyDefect.Outdated, outdated.Defect);
        outdated.Rewrite();

        FaultDevice.DamageFileTable(killed, slot: 1 - outdated.Index);
        Assert.Equal(["a"], OpenDevice(killed).List(""));
    }

    [Fact]
    public async Task A_store_starts_although_there_is_no_space_to_rewrite_a_copy()
    {
        ObjectStore.Create(_disk, TemporaryStore.Identity, Options);
        DamageFile(_disk, "superblock", copy: 0);
        _disk.Fault = static (call, name) =>
        {
            if (call == DiskCall.Write && name == "superblock")
            {
                throw new DiskFullException($"{name}: full");
            }
        };

        await using ObjectStore store = ObjectStore.Open(_disk, Options);

        Assert.False(Assert.Single(store.MetadataRepairs).IsRewritten);
    }

    private static DeviceStorage OpenDevice(FaultStorage disk) => new(disk.Open(FaultDevice.Name, create: false));

    private static void DamageFile(IBlockStorage storage, string name, int copy)
    {
        const int ContentOffset = 30;
        using IBlockFile file = storage.Open(name, create: false);
        long offset = copy * (file.Length / 2);
        using var block = new AlignedBuffer(IBlockFile.BlockSize);
        file.Read(offset, block.Span);
        block.Span[ContentOffset] ^= 1;
        file.Write(offset, block.Span);
    }

    private FsckReport RunFsck() => Fsck.Run(FaultDevice.OpenPair(_disk), Options);

    /// <summary>The store is closed without a checkpoint, which would replace the manifest anyway.</summary>
    private async Task<IReadOnlyList<MetadataRepair>> StartAndKillAsync()
    {
        ObjectStore store = ObjectStore.Open(FaultDevice.OpenPair(_disk), Options);
        await store.CloseWithoutCheckpointAsync();
        return store.MetadataRepairs;
    }
}
