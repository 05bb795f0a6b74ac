using Cairn.Objects;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;

namespace Cairn.Pg.Storage;

/// <summary>Tracks the reads that were requested from the store, and their callbacks.</summary>
internal sealed class ReadTracker(PgContext pg)
{
    private readonly Dictionary<ulong, Action<DataRead>> _waiting = [];
    private ulong _lastToken;

    /// <summary>Discards the pending reads. Results that still arrive are ignored.</summary>
    public void EndInterval() => _waiting.Clear();

    public void Read(ObjectId id, ulong offset, int length, ReadPurpose purpose, Action<DataRead> callback)
    {
        _waiting[++_lastToken] = callback;
        pg.Effects.Add(new ReadData(_lastToken, id, offset, length, purpose));
    }

    public void OnRead(DataRead read)
    {
        if (_waiting.Remove(read.Token, out Action<DataRead>? callback))
        {
            callback(read);
        }
    }
}
