using System.Text.Json;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Layout;
using Cairn.Store.Wal;

namespace Cairn.Store.Tools;

/// <summary>Implements the <c>cairn-osd store ...</c> commands, which operate on an offline store.</summary>
/// <exception cref="StoreInUseException">Thrown by any method if a daemon has the store open.</exception>
public static class StoreTool
{
    private static readonly StoreOptions Options = new();

    /// <summary>
    /// Checks the entire store. It changes nothing except for deleting the orphaned files that every startup deletes.
    /// </summary>
    public static FsckReport Fsck(string directory)
    {
        using IBlockStorage storage = BlockStorageFactory.Open(directory);
        return Tools.Fsck.Run(storage, Options);
    }

    /// <returns>False if the store has no such object.</returns>
    public static bool DumpObject(string directory, PgId pg, ObjectId id, Stream output)
    {
        using EngineContext engine = StoreLoader.Load(BlockStorageFactory.Open(directory), Options);
        using var json = new Utf8JsonWriter(output, new JsonWriterOptions { Indented = true });
        return StoreDump.WriteObject(engine, pg, id, json);
    }

    /// <summary>Dumps a PG and its metadata.</summary>
    /// <param name="decode">Adds the decoded metadata, which the store itself cannot interpret.</param>
    /// <returns>False if the store has no such PG.</returns>
    public static async Task<bool> DumpPgAsync(
        string directory,
        PgId pg,
        Stream output,
        Action<IObjectCatalog, PgId, Utf8JsonWriter> decode,
        CancellationToken cancellationToken
    )
    {
        await using ObjectStore store = await ObjectStore.OpenAsync(directory, Options, cancellationToken);
        await using var json = new Utf8JsonWriter(output, new JsonWriterOptions { Indented = true });
        return StoreDump.WritePg(store, pg, json, decode);
    }

    /// <summary>Dumps the transactions in the WAL as a JSON array.</summary>
    public static void DumpWal(string directory, Stream output)
    {
        using IBlockStorage storage = BlockStorageFactory.Open(directory);
        using var json = new Utf8JsonWriter(output, new JsonWriterOptions { Indented = true });
        Manifest manifest = Manifest.Read(storage);

        json.WriteStartArray();
        Superblock superblock = Superblock.Read(storage);
        var reader = new WalReader(storage, superblock.Salt) { TolerateCorruption = true };
        reader.Read(manifest.WalFile, manifest.WalSequence, record =>
            StoreDump.WriteTransaction(record.Sequence, record.Pg, record.Transaction, json)
        );
        json.WriteEndArray();
    }

    /// <summary>Lists the PGs in a store.</summary>
    public static async Task<IReadOnlyList<PgId>> ListPgsAsync(string directory, CancellationToken cancellationToken)
    {
        await using ObjectStore store = await ObjectStore.OpenAsync(directory, Options, cancellationToken);
        return store.ListCollections();
    }

    /// <summary>Reads the non-PG data that a daemon keeps in the store.</summary>
    /// <param name="read">Reads and decodes the data, whose format is opaque to the store.</param>
    public static async Task<T> ReadDaemonMetadataAsync<T>(
        string directory,
        Func<IObjectCatalog, T> read,
        CancellationToken cancellationToken
    )
    {
        await using ObjectStore store = await ObjectStore.OpenAsync(directory, Options, cancellationToken);
        return read(store);
    }

    /// <summary>Exports a PG to a stream.</summary>
    /// <returns>The number of objects exported.</returns>
    public static async Task<long> ExportPgAsync(
        string directory,
        PgId pg,
        Stream output,
        CancellationToken cancellationToken
    )
    {
        await using ObjectStore store = await ObjectStore.OpenAsync(directory, Options, cancellationToken);
        return await PgArchive.ExportAsync(store, pg, output, cancellationToken);
    }

    /// <summary>Imports a PG that <see cref="ExportPgAsync"/> wrote.</summary>
    /// <param name="checkMeta">
    /// Sees the PG's metadata and log, which are opaque to the store, and throws to refuse the PG.
    /// </param>
    /// <param name="getPlaceholder">
    /// Is asked if the store has the PG. It returns the metadata that the PG keeps until the import is complete, or null
    /// to refuse the import.
    /// </param>
    public static async Task<PgId> ImportPgAsync(
        string directory,
        Stream input,
        CancellationToken cancellationToken,
        Action<IObjectCatalog, PgId, StoreTransaction>? checkMeta = null,
        Func<IObjectCatalog, PgId, StoreTransaction?>? getPlaceholder = null
    )
    {
        await using ObjectStore store = await ObjectStore.OpenAsync(directory, Options, cancellationToken);
        return await PgArchive.ImportAsync(store, input, cancellationToken, checkMeta, getPlaceholder);
    }

    /// <summary>
    /// Removes a PG with all its objects, after the incomplete PGs of its pool. Each takes one transaction.
    /// </summary>
    /// <param name="isIncomplete">Selects the PGs of the same pool that are removed before it.</param>
    /// <param name="getPlaceholder">Returns the metadata that takes the PG's place, which may be none.</param>
    /// <returns>False if the store has no such PG.</returns>
    public static async Task<bool> RemovePgAsync(
        string directory,
        PgId pg,
        Func<IObjectCatalog, PgId, bool> isIncomplete,
        Func<IObjectCatalog, PgId, StoreTransaction> getPlaceholder,
        CancellationToken cancellationToken
    )
    {
        await using ObjectStore store = await ObjectStore.OpenAsync(directory, Options, cancellationToken);
        if (!store.CollectionExists(pg))
        {
            return false;
        }

        StoreTransaction placeholder = getPlaceholder(store, pg);

        // The empty children of an interrupted split are recognized by their parent, so they must not outlive it.
        IEnumerable<PgId> othersInPool = store.ListCollections().Where(other => other != pg && other.Pool == pg.Pool);
        PgId[] incomplete = [.. othersInPool.Where(other => isIncomplete(store, other))];
        foreach (PgId next in incomplete)
        {
            var transaction = new StoreTransaction().Add(new RemoveCollection());
            await store.SubmitAsync(next, transaction, cancellationToken);
        }

        await PgArchive.ReplaceAsync(store, pg, placeholder, cancellationToken);
        return true;
    }

    /// <summary>Measures durable writes in the store, without touching its existing data.</summary>
    public static async Task<StoreBenchResult> BenchAsync(
        string directory,
        int writeBytes,
        int writers,
        TimeSpan duration,
        CancellationToken cancellationToken
    )
    {
        await using ObjectStore store = await ObjectStore.OpenAsync(directory, Options, cancellationToken);
        return await StoreBench.RunAsync(store, writeBytes, writers, duration, TimeProvider.System, cancellationToken);
    }

    /// <summary>
    /// Checks whether the WAL is corrupt before its end, and reports what truncating it would lose. Changes nothing.
    /// </summary>
    public static WalCorruption FindWalCorruption(string directory)
    {
        using IBlockStorage storage = BlockStorageFactory.Open(directory);
        return WalRepair.FindCorruption(storage);
    }

    /// <summary>
    /// Truncates a corrupt WAL. The transactions that <see cref="FindWalCorruption"/> reported are lost.
    /// </summary>
    public static WalCorruption TruncateWal(string directory)
    {
        using IBlockStorage storage = BlockStorageFactory.Open(directory);
        return WalRepair.Truncate(storage);
    }
}
