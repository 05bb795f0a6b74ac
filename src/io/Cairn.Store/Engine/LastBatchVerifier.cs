using Cairn.Store.Devices;
using Cairn.Store.Extents;
using Cairn.Store.Wal;

namespace Cairn.Store.Engine;

/// <summary>
/// Verifies the last WAL batch at startup. In a single-file store, one sync makes both a batch and its bulk data
/// durable, so after a crash the batch may be on disk without the data. Such a batch was never acknowledged and is
/// discarded. All earlier batches were synced, as their successors prove.
/// </summary>
internal sealed class LastBatchVerifier
{
    private const int ReadAttempts = 3;

    private readonly List<Extent> _bulk = [];
    private ulong _firstSequence;

    /// <summary>Records a transaction while the WAL is being read.</summary>
    public void AddTransaction(WalBatchLocation batch, IEnumerable<Extent> bulk)
    {
        if (batch.FirstSequence != _firstSequence)
        {
            _firstSequence = batch.FirstSequence;
            _bulk.Clear();
        }

        _bulk.AddRange(bulk);
    }

    /// <returns>Whether all bulk data of the last WAL batch is on disk.</returns>
    public bool IsComplete(EngineContext engine, WalBatchLocation last) =>
        !engine.Storage.HasSharedSync
        || last.FirstSequence != _firstSequence
        || _bulk.TrueForAll(extent => IsExtentIntact(engine, extent));

    /// <summary>Erases the batch, so that a later startup does not treat it as valid.</summary>
    public static void EraseBatch(IBlockStorage storage, WalBatchLocation batch)
    {
        using IBlockFile file = storage.Open(batch.File.Name, create: false);
        using var zeroes = new AlignedBuffer(IBlockFile.BlockSize);
        zeroes.Span.Clear();
        file.Write(batch.Position, zeroes.Span);
        file.Sync();
    }

    private static bool IsExtentIntact(EngineContext engine, Extent extent)
    {
        int before = extent.Position % IBlockFile.BlockSize;
        using var buffer = new AlignedBuffer(AlignedBuffer.RoundUp(before + extent.StoredLength));
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                engine.Segments.GetFile(extent.Slot).Read(extent.Position - before, buffer.Span);
                break;
            }
            catch (IOException) when (attempt < ReadAttempts)
            {
                // The error may be transient.
            }
            catch (IOException)
            {
                return false; // The disk has failed at the data's location, but not at the batch's.
            }
        }

        return extent.Checksums.SequenceEqual(
            ExtentLayout.ComputeChecksums(buffer.Span.Slice(before, extent.StoredLength))
        );
    }
}
