using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Layout;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>Tests the locations and layouts of the stores that mkfs creates.</summary>
public sealed class BlockStorageFactoryTests : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-location-").FullName;

    [Fact]
    public void A_store_is_a_single_file_unless_separate_files_are_requested()
    {
        ObjectStore.Create(_directory, TemporaryStore.Identity, TemporaryStore.Small);
        Assert.Equal(
            [BlockStorageFactory.BlockName],
            Directory.EnumerateFileSystemEntries(_directory).Select(Path.GetFileName)
        );

        string several = Path.Combine(_directory, "several");
        ObjectStore.Create(several, TemporaryStore.Identity, TemporaryStore.Small with { SeparateFiles = true });
        Assert.Contains(Superblock.Name, Directory.EnumerateFileSystemEntries(several).Select(Path.GetFileName));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Mkfs_does_not_overwrite_a_store(bool separateFiles)
    {
        StoreOptions options = TemporaryStore.Small with { SeparateFiles = separateFiles };
        ObjectStore.Create(_directory, TemporaryStore.Identity, options);
        Assert.Throws<StoreFormatException>(() =>
            ObjectStore.Create(_directory, TemporaryStore.Identity, TemporaryStore.Small)
        );
        Assert.Throws<StoreFormatException>(() =>
            ObjectStore.Create(_directory, TemporaryStore.Identity, options with { SeparateFiles = true })
        );
    }

    [Fact]
    public async Task An_interrupted_mkfs_leaves_no_store_and_can_be_rerun()
    {
        BlockStorageFactory.Create(_directory, TemporaryStore.Identity, TemporaryStore.Small).Dispose();
        await Assert.ThrowsAsync<StoreFormatException>(() =>
            ObjectStore.OpenAsync(_directory, TemporaryStore.Small, CancellationToken.None)
        );

        ObjectStore.Create(_directory, TemporaryStore.Identity, TemporaryStore.Small);
        await (await ObjectStore.OpenAsync(_directory, TemporaryStore.Small, CancellationToken.None)).DisposeAsync();
    }

    [Fact]
    public async Task A_store_cannot_be_opened_twice()
    {
        ObjectStore.Create(_directory, TemporaryStore.Identity, TemporaryStore.Small);
        await using ObjectStore first = await ObjectStore.OpenAsync(
            _directory,
            TemporaryStore.Small,
            CancellationToken.None
        );
        await Assert.ThrowsAsync<StoreInUseException>(() =>
            ObjectStore.OpenAsync(_directory, TemporaryStore.Small, CancellationToken.None)
        );
    }

    /// <summary>
    /// The file is sparse, so a store larger than its disk can be created and works as long as there is space.
    /// </summary>
    [Fact]
    public async Task A_store_allocates_only_the_space_that_it_uses()
    {
        StoreOptions options = TemporaryStore.Small with
        {
            CapacityBytes = 1L << 40,
            SegmentBytes = 1 << 20,
            MaxWalBytes = 4 << 20,
        };
        ObjectStore.Create(_directory, TemporaryStore.Identity, options);
        await using ObjectStore store = await ObjectStore.OpenAsync(_directory, options, CancellationToken.None);
        var pg = new PgId(1, 0);
        await store.SubmitAsync(
            pg,
            new StoreTransaction()
                .Add(new CreateCollection())
                .Add(new WriteData(new ObjectId(1, "", "a"), 0, new byte[100_000])),
            CancellationToken.None
        );
        Assert.True(store.TryStat(pg, new ObjectId(1, "", "a"), out _));
    }

    [Fact]
    public void Growing_a_file_on_a_full_file_system_fails_without_leaking_space()
    {
        var disk = new FaultStorage();
        using var storage = new DeviceStorage(FaultDevice.Create(disk));
        using IBlockFile file = storage.Open("data/0", create: true);
        disk.Fault = static (call, name) =>
        {
            if (call == DiskCall.Allocate)
            {
                throw new DiskFullException($"{name}: full");
            }
        };
        Assert.Throws<DiskFullException>(() => file.Allocate(0, storage.CapacityBytes));
        Assert.Equal(0, file.Length);

        disk.Fault = null;
        file.Allocate(0, storage.CapacityBytes);
        Assert.Equal(storage.CapacityBytes, file.Length);
    }

    /// <summary>
    /// The pieces of a vectored write land at the right offsets even if the file is not contiguous on the device.
    /// </summary>
    [Fact]
    public void A_vectored_write_can_span_two_runs_of_units()
    {
        const int Unit = 256 << 10;
        using var storage = new DeviceStorage(FaultDevice.Create(new FaultStorage()));
        using IBlockFile file = storage.Open("data/0", create: true);
        using IBlockFile between = storage.Open("data/1", create: true);
        file.Allocate(0, Unit);
        between.Allocate(0, Unit);
        file.Allocate(0, 2 * Unit);

        using var data = new AlignedBuffer(4 * IBlockFile.BlockSize);
        Random.Shared.NextBytes(data.Span);
        int at = Unit - (2 * IBlockFile.BlockSize);
        file.Write(at, CreatePieces(data));

        using var read = new AlignedBuffer(data.Capacity);
        file.Read(at, read.Span);
        Assert.Equal(data.Span, read.Span);
        between.Write(0, data.Span);
        file.Read(at, read.Span);
        Assert.Equal(data.Span, read.Span);
    }

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    private static unsafe IoBuffer[] CreatePieces(AlignedBuffer data) =>
        [
            .. Enumerable
                .Range(0, data.Capacity / IBlockFile.BlockSize)
                .Select(i => new IoBuffer((byte*)data.Pin(i * IBlockFile.BlockSize).Pointer, IBlockFile.BlockSize)),
        ];
}
