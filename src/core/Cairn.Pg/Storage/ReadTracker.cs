using Cairn.Objects;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;

namespace Cairn.Pg.Storage;

/// <summary>Tracks the reads that were requested from the store, and their callbacks.</summary>
internal sealed class ReadTracker(PgContext pg)
{
    /// <summary>
    /// An operation can have a thousand reads. Starting them in one step would keep the shard from doing anything else.
    /// </summary>
    private const int MaxClientReads = 32;

    private readonly Dictionary<ulong, (Action<DataRead> Callback, bool IsForClient)> _waiting = [];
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
        _waiting[++_lastToken] = (callback, isForClient);
        ReadData read = new(_lastToken, id, offset, length, purpose);
        if (isForClient && ++_clientReads > MaxClientReads)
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
        if (!_waiting.Remove(read.Token, out var waiting))
        {
            return;
        }

        if (waiting.IsForClient && --_clientReads >= MaxClientReads)
        {
            pg.Effects.Add(_deferred.Dequeue());
        }

        waiting.Callback(read);
    }
}
