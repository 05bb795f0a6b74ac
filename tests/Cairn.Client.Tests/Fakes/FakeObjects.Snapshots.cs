using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Tests.Fakes;

/// <summary>Snapshot support: an object is cloned before its first write after a snapshot.</summary>
internal sealed partial class FakeObjects
{
    private readonly Dictionary<ObjectId, SortedDictionary<ulong, State?>> _clones = [];

    private sealed record State(byte[] Data, SortedDictionary<string, byte[]> Xattrs, SortedDictionary<string, byte[]> Omap);

    private State? GetStateAt(ObjectId id, ulong snapshot)
    {
        id = id.HeadId;
        foreach ((ulong upTo, State? state) in _clones.GetValueOrDefault(id) ?? [])
        {
            if (upTo >= snapshot)
            {
                return state;
            }
        }

        return _objects.TryGetValue(id, out (byte[] Data, SortedDictionary<string, byte[]> Xattrs) now)
            ? new State(now.Data, now.Xattrs, _omaps.GetValueOrDefault(id) ?? new(StringComparer.Ordinal))
            : null;
    }

    private void CloneIfNeeded(ObjectId id, OsdMap map)
    {
        ulong newest = map.GetSnapshots(id.Pool, id.Namespace).Newest;
        SortedDictionary<ulong, State?> clones = _clones.GetValueOrDefault(id) ?? [];
        if (newest > 0 && (clones.Count == 0 || clones.Keys.Last() < newest))
        {
            clones.Add(newest, GetStateAt(id, ObjectId.Head));
            _clones[id] = clones;
        }
    }

    private StepResult Find(PgId pg, FindObjectsOp find)
    {
        byte[] bits = new byte[(find.ObjectNames.Count + 7) / 8];
        for (int i = 0; i < find.ObjectNames.Count; i++)
        {
            bool exists = GetStateAt(new ObjectId(pg.Pool, find.Namespace, find.ObjectNames[i]), find.Snapshot) is not null;
            bits[i / 8] |= (byte)((exists ? 1 : 0) << (i % 8));
        }

        return new StepResult(OpStatus.Ok) { Data = bits };
    }

    private StepResult ListChanged(PgId pg, ListChangedObjectsOp list, OsdMap map) => new(OpStatus.Ok)
    {
        Objects =
        [
            .. _objects.Keys.Union(_clones.Keys)
                .Where(id => id.Pool == pg.Pool && id.Namespace == list.Namespace && map.ObjectToPg(id.Pool, id.Hash) == pg
                    && (list.After is null || id.CompareTo(list.After) > 0)
                    && GetStateAt(id, list.Snapshot) is var now && (list.Since == 0 ? null : GetStateAt(id, list.Since)) is var then
                    && (now is null ? then is not null : then is null || !now.Data.AsSpan().SequenceEqual(then.Data)))
                .Order(),
        ],
    };
}
