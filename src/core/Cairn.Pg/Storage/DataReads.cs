using Cairn.Objects;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;

namespace Cairn.Pg.Storage;

/// <summary>Tracks the reads that were requested from the store, and what to do when each completes.</summary>
internal sealed class DataReads(PgContext pg)
{
    private readonly Dictionary<ulong, Action<DataRead>> _waiting = [];
    private ulong _lastToken;

    /// <summary>Forgets the pending reads. Answers that still arrive are ignored.</summary>
    public void EndInterval() => _waiting.Clear();

    public void Read(ObjectId id, ulong offset, int length, ReadPurpose purpose, Action<DataRead> then)
    {
        _waiting[++_lastToken] = then;
        pg.Effects.Add(new ReadData(_lastToken, id, offset, length, purpose));
    }

    public void OnRead(DataRead read)
    {
        if (_waiting.Remove(read.Token, out Action<DataRead>? then))
        {
            then(read);
        }
    }
}
