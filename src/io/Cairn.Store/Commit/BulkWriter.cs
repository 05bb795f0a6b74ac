using Cairn.Store.Devices;

namespace Cairn.Store.Commit;

/// <summary>
/// Writes the large data of transactions to segments, before the WAL names it. Much data is written by a thread of its own. What queues
/// while that thread writes shares the next write and sync.
/// </summary>
/// <remarks>
/// In a store of one file, the sync of the WAL covers this data, too, so that none is made here. Then the thread that writes the WAL also
/// writes this data if there is little of it. That takes fewer writes, and no thread has to be woken.
/// </remarks>
internal sealed class BulkWriter : IAsyncDisposable
{
    /// <summary>Once this much is taken, further transactions wait for the next sync. That is four of 4 MiB.</summary>
    private const int BytesTogether = 16 << 20;

    private readonly Action<List<PendingTransaction>> _written;
    private readonly Action<Exception> _failed;
    private readonly bool _syncs;
    private readonly int _muchBytes;
    private readonly object _lock = new();
    private readonly Queue<PendingTransaction> _queue = [];
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly List<PendingTransaction> _little = [];
    private readonly AppendWriter _littleWriter = new();
    private long _queuedBytes;
    private bool _stopping;

    /// <param name="syncs">Whether the data has to be on stable media before the WAL may name it.</param>
    /// <param name="muchBytes">
    /// From this size on, the data is written by the thread, and does not wait for <see cref="BeginLittle"/>.
    /// </param>
    /// <param name="written">Called with the transactions whose bulk data is written, and synced if it has to be.</param>
    /// <param name="failed">Called with the error that has stopped the writer.</param>
    public BulkWriter(bool syncs, int muchBytes, Action<List<PendingTransaction>> written, Action<Exception> failed)
    {
        _syncs = syncs;
        _muchBytes = muchBytes;
        _written = written;
        _failed = failed;
        new Thread(Run) { IsBackground = true, Name = "store-bulk" }.Start();
    }

    /// <summary>Whether the thread has to write. The caller holds the lock.</summary>
    private bool IsMuch => _queue.Count > 0 && _queuedBytes >= _muchBytes;

    public void Enqueue(PendingTransaction transaction)
    {
        lock (_lock)
        {
            _queue.Enqueue(transaction);
            _queuedBytes += transaction.BulkBytes;
            if (IsMuch)
            {
                Monitor.Pulse(_lock);
            }
        }
    }

    /// <summary>Adds what has queued to a group of writes, unless the thread writes it. Only the writer of the WAL may call this.</summary>
    public void BeginLittle(WriteGroup group)
    {
        lock (_lock)
        {
            if (IsMuch)
            {
                return;
            }

            TakeQueued(_little);
        }

        _littleWriter.Write(_little.SelectMany(static t => t.Appends), group);
    }

    /// <summary>Notes that this data is written. To be called when the group has ended.</summary>
    public void EndLittle() => End(_little, _littleWriter);

    /// <summary>Completes when everything that was queued is written.</summary>
    public async ValueTask DisposeAsync()
    {
        lock (_lock)
        {
            _stopping = true;
            Monitor.Pulse(_lock);
        }

        await _ended.Task;
    }

    private void Run()
    {
        var taken = new List<PendingTransaction>();
        var writer = new AppendWriter();
        using var group = new WriteGroup();
        try
        {
            while (Take(taken))
            {
                writer.Write(taken.SelectMany(static t => t.Appends), group);
                group.End();
                End(taken, writer);
            }
        }
        catch (Exception e)
        {
            _failed(e);
        }
        finally
        {
            _ended.SetResult();
        }
    }

    private void End(List<PendingTransaction> taken, AppendWriter writer)
    {
        if (taken.Count > 0)
        {
            writer.End(_syncs);
            _written(taken);
            taken.Clear();
        }
    }

    private bool Take(List<PendingTransaction> taken)
    {
        lock (_lock)
        {
            while (!IsMuch)
            {
                if (_stopping)
                {
                    return false;
                }

                Monitor.Wait(_lock);
            }

            TakeQueued(taken);
            return true;
        }
    }

    private void TakeQueued(List<PendingTransaction> taken)
    {
        for (int bytes = 0; bytes < BytesTogether && _queue.TryDequeue(out PendingTransaction? transaction); bytes += transaction.BulkBytes)
        {
            taken.Add(transaction);
            _queuedBytes -= transaction.BulkBytes;
        }
    }
}
