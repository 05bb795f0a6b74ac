using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Effects;
using Cairn.Pg.Ops;
using Cairn.Pg.Recovery;

namespace Cairn.Pg.Clients;

/// <summary>Reads the data that operations need from the disk, and handles those whose local copy can't be read.</summary>
internal sealed class ObjectReads(PgContext pg, RecoveryOrder recovery)
{
    /// <param name="then">Receives the error, or null if there is none, and the data.</param>
    public void Fetch(ObjectId id, OpOutcome outcome, Action<string?, FetchedData> then)
    {
        var extents = new ReadOnlyMemory<byte>[outcome.Needs.Count];
        int left = extents.Length;
        string? error = null;
        ObjectId state = outcome.NeedsOf ?? id;
        for (int i = 0; i < extents.Length; i++)
        {
            int index = i;
            pg.Reads.Read(state, outcome.Needs[i].Offset, (int)outcome.Needs[i].Length, ReadPurpose.Client, read =>
            {
                error ??= read.Error ?? (read.Data is null ? "the object's data is not there" : null);
                extents[index] = read.Data ?? default;
                if (--left == 0)
                {
                    then(error, new FetchedData(outcome.Before, extents));
                }
            });
        }
    }

    /// <summary>Marks the unreadable local copy as missing, so that it is recovered from a good one.</summary>
    /// <returns>Whether a good copy may exist. If so, the operation waits for it.</returns>
    public bool TryReplace(ObjectId id, string error)
    {
        pg.Tell(PgEventLevel.Error, $"can't read {id}: {error}");
        return recovery.TryReplaceOwnCopy(id);
    }
}
