using System.Buffers;
using System.Runtime.ExceptionServices;
using Cairn.Common;
using Cairn.Maps;

namespace Cairn.Volumes.Copying;

/// <summary>
/// Copies batches of extents from a source to a sink. Each batch is listed, read if necessary, and written, and a
/// limited number of batches (the window) is in flight. One engine serves one operation, whose copies run one after
/// another.
/// </summary>
/// <remarks>
/// The engine has no lasting state. After a failure or a crash, the sink has every batch below the last reported
/// <see cref="CopyProgress.CompletedOffset"/>, and any part of the later ones. The caller must keep others from using
/// that partial content, and may continue with a source that starts at this offset.
/// </remarks>
/// <param name="pacer">Paces the reads of the batches. By default they are not delayed.</param>
internal sealed class CopyEngine(IProgress<CopyProgress>? progress = null, Pacer? pacer = null)
{
    /// <summary>The bytes of data in all batches that this engine has stored.</summary>
    private long _dataBytes;

    /// <summary>The pacer, which sources and sinks also use for their own steps that compete with guests.</summary>
    public Pacer Pacer { get; } = pacer ?? Pacer.Unlimited;

    /// <summary>Copies everything that a source lists, and then completes the sink.</summary>
    /// <remarks>
    /// After the first failure or a cancellation, no further read or write begins. This method ends only when all calls
    /// to the source and the sink have ended, and throws the first error.
    /// </remarks>
    public async Task<CopyTotals> RunAsync(ExtentSource source, IExtentSink sink, CancellationToken token)
    {
        Volume? origin = source.Origin;
        Epoch lastLoss = origin is null ? Epoch.None : await origin.RequireLossesAcknowledgedAsync(token).NoContext();

        using CancellationTokenSource stopping = CancellationTokenSource.CreateLinkedTokenSource(token);
        Run run = new(this, source, sink, stopping, token);
        await run.CopyBatchesAsync().NoContext();

        if (origin is not null)
        {
            await origin.RequireNoLossAfterAsync(lastLoss, token).NoContext();
        }

        await sink.CompleteAsync(source.Size, token).NoContext();
        Report(completedOffset: source.Size, source.Size);
        return run.Totals;
    }

    private void Report(long completedOffset, long size) =>
        progress?.Report(new CopyProgress(_dataBytes, completedOffset, size));

    /// <summary>The state of one copy.</summary>
    /// <param name="stopping">
    /// Is canceled by the first failure and by the caller. It ends the listing, the pacer's pauses and the reads. It
    /// ends writes only if the sink allows that; see <see cref="IExtentSink.CanAbandonWrites"/>.
    /// </param>
    private sealed class Run(
        CopyEngine engine,
        ExtentSource source,
        IExtentSink sink,
        CancellationTokenSource stopping,
        CancellationToken token
    )
    {
        private readonly Lock _lock = new();

        /// <summary>For each batch that is not stored yet, oldest first, the end of the batch before it.</summary>
        private readonly LinkedList<long> _unfinished = [];

        /// <summary>The end of the batch that was listed last.</summary>
        private long _listedEnd;

        private ExceptionDispatchInfo? _firstFailure;

        public CopyTotals Totals { get; private set; }

        public async Task CopyBatchesAsync()
        {
            List<Task> inFlight = [];
            try
            {
                await StartBatchesAsync(inFlight).NoContext();
            }
            catch (Exception error)
            {
                await StopAsync(error).NoContext();
            }

            await Task.WhenAll(inFlight).NoContext();
            _firstFailure?.Throw();
            token.ThrowIfCancellationRequested();
        }

        /// <summary>Starts each batch. The next one is listed only when the window has room for it.</summary>
        private async Task StartBatchesAsync(List<Task> inFlight)
        {
            Task latest = Task.CompletedTask;
            await foreach (ExtentBatch batch in source.ListBatches(stopping.Token).NoContext())
            {
                stopping.Token.ThrowIfCancellationRequested();
                LinkedListNode<long> entry = AddUnfinished(batch);
                Task predecessor = sink.IsOrdered ? latest : Task.CompletedTask;
                latest = CopyOrStopAsync(batch, entry, predecessor);

                inFlight.Add(latest);
                inFlight.RemoveAll(static task => task.IsCompleted);
                if (inFlight.Count >= source.Window)
                {
                    await Task.WhenAny(inFlight).NoContext();
                }

                stopping.Token.ThrowIfCancellationRequested();
            }
        }

        /// <summary>Copies a batch, and records the result. The task never fails.</summary>
        /// <param name="predecessor">The task that must end before the batch is written.</param>
        private async Task CopyOrStopAsync(ExtentBatch batch, LinkedListNode<long> entry, Task predecessor)
        {
            try
            {
                if (batch.Read is null)
                {
                    await WriteAsync(batch, predecessor).NoContext();
                }
                else
                {
                    await ReadAndWriteAsync(batch, batch.Read, predecessor).NoContext();
                }

                RecordStored(batch, entry);
            }
            catch (Exception error)
            {
                await StopAsync(error).NoContext();
            }
        }

        private async Task ReadAndWriteAsync(ExtentBatch batch, BatchReader read, Task predecessor)
        {
            Invariant.Require(
                batch.DataBytes <= ExtentBatch.MaxBytes,
                $"the batch at offset {batch.Offset} needs a buffer of {batch.DataBytes} bytes"
            );
            int length = (int)batch.DataBytes;
            byte[] buffer = ArrayPool<byte>.Shared.Rent(length);
            Memory<byte> data = buffer.AsMemory(0, length);

            await engine.Pacer.RunAsync(() => read(data, stopping.Token), stopping.Token).NoContext();
            await WriteAsync(batch with { Data = data }, predecessor).NoContext();

            // The buffer is not returned in a finally block, because a failed or canceled request may still use it.
            BufferRelease.ReturnToSharedPool(buffer, length);
        }

        private async Task WriteAsync(ExtentBatch batch, Task predecessor)
        {
            // A predecessor that has failed has stopped the copy, so an ordered sink never skips a batch.
            await predecessor.NoContext();
            stopping.Token.ThrowIfCancellationRequested();
            CancellationToken writeToken = sink.CanAbandonWrites ? stopping.Token : token;
            await sink.WriteAsync(batch, writeToken).NoContext();
        }

        private LinkedListNode<long> AddUnfinished(ExtentBatch batch)
        {
            lock (_lock)
            {
                Invariant.Require(
                    !source.IsAscending || batch.Offset >= _listedEnd,
                    $"a source returns to offset {batch.Offset} after {_listedEnd}, which may be reported as complete"
                );
                LinkedListNode<long> entry = _unfinished.AddLast(_listedEnd);
                _listedEnd = batch.End;
                return entry;
            }
        }

        private void RecordStored(ExtentBatch batch, LinkedListNode<long> entry)
        {
            long dataBytes = batch.DataBytes;
            lock (_lock)
            {
                _unfinished.Remove(entry);
                Totals = new CopyTotals(Totals.Extents + batch.Extents.Count, Totals.DataBytes + dataBytes);
                engine._dataBytes += dataBytes;
                engine.Report(GetCompletedOffset(), source.Size);
            }
        }

        private long GetCompletedOffset()
        {
            if (!source.IsAscending)
            {
                return source.StartOffset;
            }

            // A batch can extend beyond the size, as the last object of a volume does.
            long storedEnd = _unfinished.First?.Value ?? _listedEnd;
            return Math.Clamp(storedEnd, source.StartOffset, source.Size);
        }

        private async Task StopAsync(Exception error)
        {
            lock (_lock)
            {
                _firstFailure ??= ExceptionDispatchInfo.Capture(error);
            }

            await stopping.CancelNoContext();
        }
    }
}

/// <summary>How much one copy has stored.</summary>
/// <param name="Extents">The number of extents, including those of zeros.</param>
internal readonly record struct CopyTotals(long Extents, long DataBytes);
