using Cairn.Store.Devices;

namespace Cairn.Store.Commit;

/// <summary>
/// Writes the bulk data of transactions to segments before the WAL refers to it. Large amounts are written by a
/// dedicated thread. Data that is queued while that thread is writing shares the next write and sync.
/// </summary>
/// <remarks>
/// In a single-file store, the WAL sync also covers this data, so no separate sync is issued. In that case the WAL
/// writer writes small amounts inline, which takes fewer writes and avoids waking a thread.
/// </remarks>
internal sealed class BulkWriter : IAsyncDisposable
{
    /// <summary>
    /// Once a batch reaches this size (four 4 MiB writes), further transactions wait for the next sync.
    /// </summary>
    private const int MaxBytesPerSync = 16 << 20;

    private readonly Action<List<PendingTransaction>> _onWritten;
    private readonly Action<Exception> _onFailed;
    private readonly bool _syncs;
    private readonly int _threadThresholdBytes;
    private readonly object _lock = new();
    private readonly Queue<PendingTransaction> _queue = [];
    private readonly TaskCompletionSource _exited = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly List<PendingTransaction> _inline = [];
    private readonly AppendWriter _inlineWriter = new();
    private long _queuedBytes;
    private bool _stopping;

    /// <param name="syncs">Whether the data must be on stable storage before the WAL may refer to it.</param>
    /// <param name="threadThresholdBytes">
    /// The queue size at which the dedicated thread writes the data instead of leaving it to
    /// <see cref="BeginInlineWrite"/>.
    /// </param>
    /// <param name="written">
    /// Called with the transactions whose bulk data has been written and, if required, synced.
    /// </param>
    /// <param name="failed">Called with the error that stopped the writer.</param>
    public BulkWriter(
        bool syncs,
        int threadThresholdBytes,
        Action<List<PendingTransaction>> written,
        Action<Exception> failed
    )
    {
        _syncs = syncs;
        _threadThresholdBytes = threadThresholdBytes;
        _onWritten = written;
        _onFailed = failed;
        new Thread(Run) { IsBackground = true, Name = "store-bulk" }.Start();
    }

    /// <summary>
    /// Whether enough data is queued for the dedicated thread to write it. The caller holds the lock.
    /// </summary>
    private bool IsOverThreshold => _queue.Count > 0 && _queuedBytes >= _threadThresholdBytes;

    public void Enqueue(PendingTransaction transaction)
    {
        lock (_lock)
        {
            _queue.Enqueue(transaction);
            _queuedBytes += transaction.BulkBytes;
            if (IsOverThreshold)
            {
                Monitor.Pulse(_lock);
            }
        }
    }

    /// <summary>
    /// Adds the queued data to a write group, unless the dedicated thread will write it. Only the WAL writer may call
    /// this.
    /// </summary>
    public void BeginInlineWrite(WriteGroup group)
    {
        lock (_lock)
        {
            if (IsOverThreshold)
            {
                return;
            }

            DequeueBatch(_inline);
        }

        _inlineWriter.Write(_inline.SelectMany(static t => t.Appends), group);
    }

    /// <summary>Marks the inline data as written. Must be called after the group has completed.</summary>
    public void EndInlineWrite() => Complete(_inline, _inlineWriter);

    /// <summary>Waits until all queued data has been written.</summary>
    public async ValueTask DisposeAsync()
    {
        lock (_lock)
        {
            _stopping = true;
            Monitor.Pulse(_lock);
        }

        await _exited.Task;
    }

    /// <summary>The body of the dedicated thread, which writes batches until it is stopped or a write fails.</summary>
    private void Run()
    {
        var batch = new List<PendingTransaction>();
        var writer = new AppendWriter();
        var group = new WriteGroup();
        try
        {
            while (WaitForBatch(batch))
            {
                writer.Write(batch.SelectMany(static t => t.Appends), group);
                group.SubmitAndWait();
                Complete(batch, writer);
            }
        }
        catch (Exception e)
        {
            _onFailed(e);
        }
        finally
        {
            _exited.SetResult();
        }
    }

    /// <summary>Syncs a written batch if that is required, reports it as written, and clears the list.</summary>
    private void Complete(List<PendingTransaction> batch, AppendWriter writer)
    {
        if (batch.Count == 0)
        {
            return;
        }

        writer.Complete(sync: _syncs);
        _onWritten(batch);
        batch.Clear();
    }

    /// <summary>Waits until there is enough data for the dedicated thread, and moves it to the batch.</summary>
    /// <returns>False if the thread must exit.</returns>
    private bool WaitForBatch(List<PendingTransaction> batch)
    {
        lock (_lock)
        {
            while (!IsOverThreshold)
            {
                if (_stopping)
                {
                    return false;
                }

                Monitor.Wait(_lock);
            }

            DequeueBatch(batch);
            return true;
        }
    }

    /// <summary>Moves the oldest queued transactions to the batch. The caller holds the lock.</summary>
    private void DequeueBatch(List<PendingTransaction> batch)
    {
        int batchBytes = 0;
        while (batchBytes < MaxBytesPerSync && _queue.TryDequeue(out PendingTransaction? transaction))
        {
            batch.Add(transaction);
            _queuedBytes -= transaction.BulkBytes;
            batchBytes += transaction.BulkBytes;
        }
    }
}
