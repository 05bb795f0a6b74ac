using System.Formats.Tar;
using System.IO.Compression;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests.Golden;

/// <summary>
/// A small store that uses every feature of the format, as written when the format version was finalized. It is a tar
/// of the store's files or of its device.
/// </summary>
internal static class GoldenImage
{
    public static readonly StoreOptions Options = TemporaryStore.Small with
    {
        WalFileBytes = 256 << 10,
        IndexMemoryBytes = 8 << 20,
    };

    private static readonly PgId Pg = new(3, 0x1f);
    private static readonly PgId Child = new(3, 0x3f);

    /// <summary>
    /// The object that the last WAL batch of <see cref="CreateOnDevice"/> refers to, but whose data is missing from the
    /// device.
    /// </summary>
    private static readonly ObjectId Lost = GetObjectId("lost");

    /// <summary>Opens the storage on a disk that was read or created.</summary>
    public static IBlockStorage OpenStorage(FaultStorage disk) =>
        disk.Names.ContainsKey(FaultDevice.Name) ? new DeviceStorage(disk.Open(FaultDevice.Name, create: false)) : disk;

    public static FaultStorage Read(Stream packed)
    {
        var storage = new FaultStorage();
        using var tar = new TarReader(new GZipStream(packed, CompressionMode.Decompress));
        while (tar.GetNextEntry() is { } entry)
        {
            var content = new MemoryStream();
            entry.DataStream?.CopyTo(content);
            var inode = new FaultInode();
            inode.Write(0, content.ToArray());
            storage.Put(entry.Name, inode);
        }

        return storage;
    }

    public static void Write(FaultStorage storage, Stream packed)
    {
        using var tar = new TarWriter(new GZipStream(packed, CompressionLevel.SmallestSize));
        foreach ((string name, FaultInode inode) in storage.Names.OrderBy(static n => n.Key, StringComparer.Ordinal))
        {
            byte[] content = new byte[inode.Length];
            inode.Read(0, content);
            tar.WriteEntry(new PaxTarEntry(TarEntryType.RegularFile, name) { DataStream = new MemoryStream(content) });
        }
    }

    /// <summary>
    /// Creates the store with a checkpoint, a second run, and later transactions that are only in the WAL.
    /// </summary>
    public static async Task<FaultStorage> Create()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, Options);
        ObjectStore store = ObjectStore.Open(storage, Options);
        await Populate(store);
        await store.CloseWithoutCheckpointAsync();
        return storage;
    }

    /// <summary>
    /// Creates the same store on one device, as left by a power loss: the last WAL batch is present, but one block of
    /// its bulk data is missing.
    /// </summary>
    public static async Task<FaultStorage> CreateOnDevice()
    {
        var disk = new FaultStorage();
        using (var storage = new DeviceStorage(FaultDevice.Create(disk)))
        {
            ObjectStore.Create(storage, TemporaryStore.Identity, Options);
        }

        ObjectStore store = ObjectStore.Open(OpenStorage(disk), Options with { WalSealDelay = TimeSpan.FromHours(1) });
        await Populate(store);
        byte[] lost = new byte[100_000]; // Unique within the store.
        new Random(17).NextBytes(lost);
        await Submit(store, Pg, new WriteData(Lost, 0, lost));
        FaultStorage cut = disk.Copy();
        await store.CloseWithoutCheckpointAsync();
        FaultDevice.EraseBlock(cut, lost.AsSpan(4096 * 3, 4096));
        return cut;
    }

    private static async Task Populate(ObjectStore store)
    {
        await Submit(
            store,
            Pg,
            new CreateCollection(),
            new SetMeta("info", CreatePattern(40, 1)),
            new SetMeta("log.0001", CreatePattern(90, 2))
        );
        for (int i = 1; i <= 100; i++)
        {
            await Submit(store, Pg, new SetLog(new Eversion(new Epoch(7), (ulong)i), CreatePattern(90, i)));
        }

        for (int i = 0; i < 8; i++)
        {
            ObjectId id = GetObjectId($"object-{i}");
            await Submit(
                store,
                Pg,
                new WriteData(id, 0, CreatePattern(5000 + (i * 1111), i)),
                new SetXattr(id, "owner", CreatePattern(20, i)),
                new SetOmap(id, "first", CreatePattern(9, i)),
                new SetOmap(id, "zweiter Schlüssel", CreatePattern(100, i)),
                new SetVersion(id, new Eversion(new Epoch(7), (ulong)i), 1_700_000_000_000 + i)
            );
        }

        await Submit(
            store,
            Pg,
            new WriteData(GetObjectId("bulk"), 100_000, CreatePattern(200_000, 9)),
            new ZeroData(GetObjectId("bulk"), 150_000, 9000)
        );
        await store.CheckpointAsync();
        await Submit(
            store,
            Pg,
            new CloneObject(GetObjectId("bulk"), new ObjectId(3, "", "bulk", 4)),
            new WriteData(GetObjectId("bulk"), 120_000, CreatePattern(4096, 10)),
            new TruncateData(GetObjectId("object-1"), 1234),
            new RemoveObject(GetObjectId("object-2")),
            new RemoveOmap(GetObjectId("object-3"), "first"),
            new TrimLog(new Eversion(new Epoch(7), 10)),
            new SetLog(new Eversion(new Epoch(8), 101), CreatePattern(95, 15))
        );
        await store.CheckpointAsync();
        await Submit(
            store,
            Pg,
            new SplitCollection(Child, 64),
            new WriteData(GetObjectId("late"), 3, CreatePattern(777, 11)),
            new SetMeta("log.0002", CreatePattern(90, 12)),
            new RemoveLog(new Eversion(new Epoch(8), 101)),
            new SetLog(new Eversion(new Epoch(9), 101), CreatePattern(80, 16))
        );
        await Submit(
            store,
            Child,
            new WriteData(new ObjectId(3, "space", "named"), 0, CreatePattern(70_000, 13)),
            new SetMeta("info", CreatePattern(41, 14))
        );
    }

    private static async Task Submit(ObjectStore store, PgId pg, params StoreOp[] ops)
    {
        var transaction = new StoreTransaction();
        foreach (StoreOp op in ops)
        {
            transaction.Add(op);
        }

        await store.SubmitAsync(pg, transaction, CancellationToken.None);
    }

    private static ObjectId GetObjectId(string name) => new(3, "", name);

    private static byte[] CreatePattern(int length, int seed) =>
        [.. Enumerable.Range(0, length).Select(i => (byte)((i * 7) + (i >> 8) + seed))];
}
