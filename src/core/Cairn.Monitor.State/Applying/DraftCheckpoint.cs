using Cairn.Maps;

namespace Cairn.Monitor.State.Applying;

/// <summary>The content of a <see cref="Draft"/> at one moment, by which later modifications are detected.</summary>
internal sealed class DraftCheckpoint(Draft draft)
{
    private readonly int _mapEdits = draft.MapEdits;
    private readonly object[] _tables = GetTables(draft);
    private readonly int _eventCount = draft.Events.Count;
    private readonly ulong _safetyRevision = draft.SafetyRevision;
    private readonly Epoch _trimBefore = draft.TrimBefore;

    /// <summary>Returns what has been modified since this checkpoint was created.</summary>
    public ChangeEffect GetEffect()
    {
        if (draft.MapEdits != _mapEdits)
        {
            return ChangeEffect.Map;
        }

        bool isUnchanged =
            GetTables(draft).SequenceEqual(_tables, ReferenceEqualityComparer.Instance)
            && draft.Events.Count == _eventCount
            && draft.SafetyRevision == _safetyRevision
            && draft.TrimBefore == _trimBefore;
        return isUnchanged ? ChangeEffect.None : ChangeEffect.State;
    }

    /// <summary>The tables are immutable, so one that is the same object has the same content.</summary>
    private static object[] GetTables(Draft draft) =>
        [
            draft.Osds,
            draft.Config,
            draft.Mutes,
            draft.DiskAllowances,
            draft.Certificates,
            draft.Secrets,
            draft.Log,
            draft.Crashes,
            draft.Services,
            draft.Volumes,
            draft.Operations,
        ];
}
