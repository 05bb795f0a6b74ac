using Cairn.Store.Devices;
using Cairn.Store.Extents;
using Cairn.Store.Wal;

namespace Cairn.Store.Engine;

/// <summary>
/// Checks the last batch of the WAL at a start. In a store of one file, a batch and the large data that it names are made durable by the
/// same sync. After a crash the batch may be on the disk without the data. Then it was never acknowledged, and does not count. All batches
/// before it were synced, as their successors prove.
/// </summary>
internal sealed class LastBatch
{
    private const int ReadAttempts = 3;

    private readonly List<Extent> _bulk = [];
    private ulong _firstSequence;

    /// <summary>Notes a transaction, while the WAL is being read.</summary>
    public void Read(WalBatch batch, IEnumerable<Extent> bulk)
    {
        if (batch.FirstSequence != _firstSequence)
        {
            _firstSequence = batch.FirstSequence;
            _bulk.Clear();
        }

        _bulk.AddRange(bulk);
    }

    /// <returns>Whether all large data of the WAL's last batch is there.</returns>
    public bool IsWhole(EngineContext engine, WalBatch last) =>
        !engine.Storage.SyncsAsOne || last.FirstSequence != _firstSequence || _bulk.TrueForAll(extent => IsThere(engine, extent));

    /// <summary>Erases the batch, so that no later start takes it for a valid one.</summary>
    public static void Erase(IBlockStorage storage, WalBatch batch)
    {
        using IBlockFile file = storage.Open(batch.File.Name, create: false);
        using var zeroes = new AlignedBuffer(IBlockFile.BlockSize);
        zeroes.Span.Clear();
        file.Write(batch.Position, zeroes.Span);
        file.Sync();
    }

    private static bool IsThere(EngineContext engine, Extent extent)
    {
        int before = extent.Position % IBlockFile.BlockSize;
        using var buffer = new AlignedBuffer(AlignedBuffer.RoundUp(before + extent.StoredLength));
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                engine.Segments.FileOf(extent.Slot).Read(extent.Position - before, buffer.Span);
                break;
            }
            catch (IOException) when (attempt < ReadAttempts)
            {
                // The error may be transient.
            }
            catch (IOException)
            {
                return false; // The disk has failed at this place, and not at that of the batch.
            }
        }

        return extent.Sums.SequenceEqual(ExtentLayout.SumsOf(buffer.Span.Slice(before, extent.StoredLength)));
    }
}
