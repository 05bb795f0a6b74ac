using System.Collections.Concurrent;
using Cairn.Common;

namespace Cairn.Volumes.Copying;

/// <summary>Creates the sources that read the data of a snapshot, or its changes since an earlier snapshot.</summary>
internal static class SnapshotSource
{
    private const int BatchWindow = 4;

    /// <summary>Returns a source with one extent in each batch, so that an ordered sink can begin early.</summary>
    /// <param name="since">The ID of the earlier snapshot, or null to list all data.</param>
    public static ExtentSource ByExtent(Volume snapshot, long? since) =>
        Create(snapshot, since, startOffset: 0, extentsPerBatch: 1, ExtentSource.StreamWindow);

    /// <summary>
    /// Returns a source that groups small extents. They are then read concurrently even if a pacer runs only one batch
    /// at a time.
    /// </summary>
    /// <param name="since">The ID of the earlier snapshot, or null to list all data.</param>
    /// <param name="startOffset">See <see cref="ExtentSource.StartOffset"/>.</param>
    public static ExtentSource InBatches(Volume snapshot, long? since, long startOffset = 0) =>
        Create(snapshot, since, startOffset, snapshot.RequiredHandle.Catalog.ExtentsPerBatch, BatchWindow);

    /// <summary>Returns a batch whose data extents are read from a snapshot.</summary>
    /// <param name="concurrency">The most reads in flight for this batch.</param>
    public static ExtentBatch CreateBatch(Volume snapshot, IReadOnlyList<VolumeExtent> extents, int concurrency)
    {
        if (!extents.Any(static extent => extent.IsData))
        {
            return new ExtentBatch(extents);
        }

        return new ExtentBatch(extents)
        {
            Read = (buffer, token) => ReadAsync(snapshot, extents, buffer, concurrency, token),
        };
    }

    /// <summary>Fills a buffer from a range that is within a snapshot.</summary>
    public static async Task ReadExactlyAsync(
        Volume snapshot,
        long offset,
        Memory<byte> buffer,
        CancellationToken token
    )
    {
        // The rest of a reused buffer would contain other data.
        int read = await snapshot.ReadAsync(offset, buffer, token).NoContext();
        Invariant.Require(read == buffer.Length, $"a copy reads beyond the end of {snapshot.Info} at offset {offset}");
    }

    private static ExtentSource Create(Volume snapshot, long? since, long startOffset, int extentsPerBatch, int window)
    {
        long size = snapshot.Size;
        return new ExtentSource(size, window, ListBatches) { Origin = snapshot, StartOffset = startOffset };

        IAsyncEnumerable<ExtentBatch> ListBatches(CancellationToken token)
        {
            IAsyncEnumerable<VolumeExtent> extents = snapshot.MapChangesAsync(
                since,
                startOffset,
                size - startOffset,
                token
            );
            return GroupAsync(snapshot, SplitAsync(extents), extentsPerBatch);
        }
    }

    /// <summary>Splits the extents that contain data. Holes stay whole, because they can be enormous.</summary>
    private static async IAsyncEnumerable<VolumeExtent> SplitAsync(IAsyncEnumerable<VolumeExtent> extents)
    {
        await foreach (VolumeExtent extent in extents.NoContext())
        {
            long step = extent.IsData ? ExtentBatch.MaxExtentBytes : extent.Length;
            for (long done = 0; done < extent.Length; done += step)
            {
                long length = Math.Min(step, extent.Length - done);
                yield return new VolumeExtent(extent.Offset + done, length, extent.IsData);
            }
        }
    }

    private static async IAsyncEnumerable<ExtentBatch> GroupAsync(
        Volume snapshot,
        IAsyncEnumerable<VolumeExtent> extents,
        int extentsPerBatch
    )
    {
        List<VolumeExtent> group = [];
        long groupBytes = 0;
        await foreach (VolumeExtent extent in extents.NoContext())
        {
            long dataBytes = extent.IsData ? extent.Length : 0;
            bool fits = group.Count < extentsPerBatch && groupBytes + dataBytes <= ExtentBatch.MaxBytes;
            if (!fits)
            {
                yield return CreateBatch(snapshot, group, extentsPerBatch);
                group = [];
                groupBytes = 0;
            }

            group.Add(extent);
            groupBytes += dataBytes;
        }

        if (group.Count > 0)
        {
            yield return CreateBatch(snapshot, group, extentsPerBatch);
        }
    }

    private static async Task ReadAsync(
        Volume snapshot,
        IReadOnlyList<VolumeExtent> extents,
        Memory<byte> buffer,
        int concurrency,
        CancellationToken token
    )
    {
        ConcurrentQueue<PendingRead> pending = [];
        int position = 0;
        foreach (VolumeExtent extent in extents.Where(static extent => extent.IsData))
        {
            int length = (int)extent.Length;
            pending.Enqueue(new PendingRead(extent.Offset, buffer.Slice(position, length)));
            position += length;
        }

        // Each reader takes the next extent when it is free, so one slow read does not hold up the others.
        using CancellationTokenSource stopping = CancellationTokenSource.CreateLinkedTokenSource(token);
        Task[] readers = new Task[Math.Min(concurrency, pending.Count)];
        for (int i = 0; i < readers.Length; i++)
        {
            readers[i] = ReadPendingAsync(snapshot, pending, stopping);
        }

        await Task.WhenAll(readers).NoContext();
    }

    /// <param name="stopping">Is canceled if a read fails, which ends the other readers of the batch.</param>
    private static async Task ReadPendingAsync(
        Volume snapshot,
        ConcurrentQueue<PendingRead> pending,
        CancellationTokenSource stopping
    )
    {
        try
        {
            while (pending.TryDequeue(out PendingRead read))
            {
                await ReadExactlyAsync(snapshot, read.Offset, read.Buffer, stopping.Token).NoContext();
            }
        }
        catch
        {
            await stopping.CancelNoContext();
            throw;
        }
    }

    private readonly record struct PendingRead(long Offset, Memory<byte> Buffer);
}
