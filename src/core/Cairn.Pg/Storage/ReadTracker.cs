using Cairn.Objects;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;

namespace Cairn.Pg.Storage;

/// <summary>Tracks the reads that were requested from the store, and their callbacks.</summary>
internal sealed class ReadTracker(PgContext pg)
{
    /// <summary>
    /// The maximum number of client reads that run at once. An operation can have a thousand reads. Starting them in
    /// one step would keep the shard from doing anything else.
    /// </summary>
    private const int MaxClientReads = 32;

    private readonly Dictionary<ulong, PendingRead> _waiting = [];
    private readonly Queue<ReadData> _deferred = new();
    private ulong _lastToken;

    /// <summary>The number of client reads that are running or deferred.</summary>
    private int _clientReads;

    /// <summary>Discards the pending reads. Results that still arrive are ignored.</summary>
    public void EndInterval()
    {
        _waiting.Clear();
        _deferred.Clear();
        _clientReads = 0;
    }

    public void Read(ObjectId id, ulong offset, int length, ReadPurpose purpose, Action<DataRead> callback)
    {
        bool isForClient = purpose is ReadPurpose.Client or ReadPurpose.ClientReply;
        _lastToken++;
        _waiting[_lastToken] = new PendingRead(callback, isForClient);
        if (isForClient)
        {
            _clientReads++;
        }

        var read = new ReadData(_lastToken, id, offset, length, purpose);
        if (isForClient && _clientReads > MaxClientReads)
        {
            _deferred.Enqueue(read);
        }
        else
        {
            pg.Effects.Add(read);
        }
    }

    public void OnRead(DataRead read)
    {
        if (!_waiting.Remove(read.Token, out PendingRead pending))
        {
            return;
        }

        if (pending.IsForClient)
        {
            bool hasDeferredReads = _clientReads > MaxClientReads;
            _clientReads--;
            if (hasDeferredReads)
            {
                ReadData next = _deferred.Dequeue();
                pg.Effects.Add(next);
            }
        }

        pending.Callback(read);
    }

    private readonly record struct PendingRead(Action<DataRead> Callback, bool IsForClient);
}
