using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Operations;

/// <summary>
/// Starts, advances and cancels long operations. An operation is recorded in the same entry as its first change, and
/// each later step is one entry, so a new leader simply continues. <see cref="OperationPolicy"/> decides when a step is
/// safe.
/// </summary>
internal static class OperationHandler
{
    public static ChangeResult Start(Draft draft, OperationStart start, string owner)
    {
        OsdMap map = draft.Map;
        OsdId[] osds = SelectOsds(map, start);
        OperationRecord[] overlapping =
        [
            .. draft.Operations.Active.Where(r =>
                OperationTable.GetOsds(map, r).Intersect(osds).Any() || (r.Host == start.Host && r.Host != "")
            ),
        ];
        if (Validate(draft, start, osds) is { } refusal)
        {
            return refusal;
        }

        if (
            overlapping is [var same]
            && same.Kind == start.Kind
            && OperationTable.GetOsds(map, same).SequenceEqual(osds)
            && (!start.SkipDrain || same.Phase == OperationPhase.Stopping)
        )
        {
            return ChangeResult.Ok($"operation {same.Id} is already in progress") with { Operation = same.Id };
        }

        // An operation may take over a drain of its OSDs, and a replacement may stop waiting for its own drain.
        if (
            overlapping.FirstOrDefault(r =>
                (r.Kind != OperationKind.Drain && (r.Kind != start.Kind || !start.SkipDrain))
                || OperationTable.GetOsds(map, r).Except(osds).Any()
            ) is
            { } other
        )
        {
            return ChangeResult.Refused(
                ErrorCode.InUse,
                $"operation {other.Id} of {other.Owner} is already working on {string.Join(", ", OperationTable.GetOsds(map, other))}; "
                    + $"run 'cairn operation wait {other.Id}' or 'cairn operation cancel {other.Id}'"
            );
        }

        OperationRecord operation = Create(draft, start.Kind, owner);
        (operation.Host, operation.Pgs) = (start.Host, start.Pgs);

        // A completed drain still knows the weight that canceling must restore.
        IEnumerable<OperationRecord> GetDrains(OsdId osd) =>
            draft
                .Operations.Records.Values.Reverse()
                .Where(r =>
                    r is { Kind: OperationKind.Drain, Phase: OperationPhase.Completed }
                    && OperationTable.GetOsds(map, r).Contains(osd)
                    && map.Crush.Tree.GetWeight(osd.Value) == 0
                );
        operation.Targets.AddRange(
            osds.Select(osd =>
                overlapping
                    .Concat(GetDrains(osd))
                    .SelectMany(static r => r.Targets)
                    .FirstOrDefault(t => t.Osd == osd.Value)
                    ?.Clone()
                ?? new OperationTarget { Osd = osd.Value, Uuid = WireGuid.Write(map.GetOsd(osd)!.Uuid) }
            )
        );
        if (start.Kind == OperationKind.Replace && (start.SkipDrain || !map.IsUp(osds[0])))
        {
            operation.Phase = OperationPhase.Stopping;
        }
        else
        {
            BeginDrain(draft, operation, zeroWeight: start.Kind != OperationKind.Replace || start.ZeroWeight);
        }

        Array.ForEach(overlapping, r =>
            End(draft, r, OperationPhase.Canceled, $"replaced by operation {operation.Id}")
        );
        draft.Operations = draft.Operations.With(operation);
        return ChangeResult.Ok($"started operation {operation.Id}") with { Operation = operation.Id };
    }

    public static ChangeResult Advance(Draft draft, OperationStep step)
    {
        if (draft.Operations.Active.FirstOrDefault(r => r.Id == step.Id) is not { } operation)
        {
            return ChangeResult.NotFound(ErrorCode.NotFound, $"operation {step.Id} is not in progress");
        }

        if (FindHostChange(draft.Map, operation) is { } change)
        {
            return ChangeResult.Refused(ErrorCode.ConcurrentChange, change);
        }

        OsdId[] osds = OperationTable.GetOsds(draft.Map, operation);
        if (step.Phase == OperationPhase.Stopping)
        {
            draft.Operations = draft.Operations.With(
                new OperationRecord(operation) { Phase = OperationPhase.Stopping }
            );
            return ChangeResult.Ok();
        }

        if (operation.Kind != OperationKind.Drain && osds.Any(draft.Map.IsUp))
        {
            return ChangeResult.Refused(ErrorCode.OsdUp, "an OSD has been started again");
        }

        List<string> results = [];
        foreach (
            OsdId osd in operation.Kind == OperationKind.Drain
                ? []
                : osds.Where(o => operation.Kind != OperationKind.Replace || !draft.Map.GetOsd(o)!.Destroyed)
        )
        {
            results.Add(
                (
                    operation.Kind == OperationKind.Replace
                        ? OsdLifecycleHandler.Destroy(draft, new OsdDestroy { Osd = osd.Value, Confirm = true })
                        : OsdLifecycleHandler.Remove(draft, new OsdRemove { Osd = osd.Value, Confirm = true })
                ).Message
            );
        }

        // Without an entry in the CRUSH map, the replacement adds itself with its own weight instead of inheriting
        // zero.
        string? item =
            operation is { Kind: OperationKind.Replace, Targets: [{ HasCrushWeight: true }] } && osds is [var replaced]
                ? $"{replaced}"
            : draft.Map.Crush.Tree.FindBucket(operation.Host) is { Items.Length: 0 } ? operation.Host
            : null;
        results.AddRange(item is null ? [] : [TryRemoveItem(draft, item)]);
        End(draft, operation, OperationPhase.Completed, ClusterLogRecorder.Truncate(string.Join("; ", results)));
        ClusterLogRecorder.RecordCompletion(draft, operation, osds);
        return ChangeResult.Ok();
    }

    public static ChangeResult Cancel(Draft draft, OperationCancel cancel, string entity)
    {
        if (draft.Operations.Records.GetValueOrDefault(cancel.Id) is not { } operation)
        {
            return ChangeResult.NotFound(
                ErrorCode.NotFound,
                $"operation {cancel.Id} does not exist; see 'cairn operation ls'"
            );
        }

        OsdId[] osds = OperationTable.GetOsds(draft.Map, operation);
        string? reason = operation switch
        {
            { Phase: OperationPhase.Canceled } or { Phase: OperationPhase.Completed, Kind: not OperationKind.Drain } =>
                "it has already ended",
            { Kind: OperationKind.RotateCa } => "run 'cairn auth rotate-ca --abort' instead",
            _ when draft.Operations.Active.FirstOrDefault(r =>
                    r.Id != cancel.Id && OperationTable.GetOsds(draft.Map, r).Intersect(osds).Any()
                )
                    is { } other => $"operation {other.Id} is now working on its OSDs",
            { Phase: OperationPhase.Stopping } when osds.Any(draft.Map.IsUp) && !cancel.Force =>
                "its OSDs have been asked to stop, and may do so at any moment; wait until they are down, or use --force",
            _ => null,
        };
        if (reason is not null)
        {
            return ChangeResult.Refused(ErrorCode.Refused, $"cannot cancel operation {cancel.Id}: {reason}");
        }

        // A weight that an administrator has set in the meantime is kept.
        OperationTarget[] targets = [.. operation.Targets.Where(t => osds.Contains(new OsdId(t.Osd)))];
        SetCrushWeights(
            draft,
            targets.Where(t => t.HasCrushWeight && draft.Map.Crush.Tree.GetWeight(t.Osd) == 0),
            static t => t.CrushWeight
        );
        foreach (OperationTarget target in targets.Where(static t => t.WasIn))
        {
            OsdStateHandler.MarkIn(draft, new OsdIn { Osds = { target.Osd } });
        }

        End(draft, operation, OperationPhase.Canceled, $"canceled by {entity}");
        OsdId[] down = [.. osds.Where(o => !draft.Map.IsUp(o))];
        return ChangeResult.Ok(
            $"canceled operation {cancel.Id}"
                + (down.Length == 0 ? "" : $"; to use {string.Join(", ", down)} again, start the daemon(s)")
        );
    }

    /// <summary>
    /// Records a CA rotation, whose steps are separate commands, from the change that one of them has made to the map.
    /// </summary>
    public static void TrackCaRotation(Draft draft, TrustedCaList? before, string entity)
    {
        if (draft.Map.Revocations.TrustedCas is not { } after || after.Equals(before))
        {
            return;
        }

        OperationRecord operation = draft.Operations.Active.FirstOrDefault(static r => r.Kind == OperationKind.RotateCa)
            ?? Create(draft, OperationKind.RotateCa, entity);
        draft.Operations = draft.Operations.With(operation);
        if (after is { Next.IsEmpty: true, Previous.IsEmpty: true })
        {
            bool isComplete = before is { Previous.IsEmpty: false } && before.Current == after.Current;
            End(
                draft,
                operation,
                isComplete ? OperationPhase.Completed : OperationPhase.Canceled,
                isComplete ? "" : $"aborted by {entity}"
            );
        }
    }

    /// <returns>
    /// Null unless the operation removes a host that no longer has exactly the OSDs for which it was approved.
    /// </returns>
    public static string? FindHostChange(OsdMap map, OperationRecord operation)
    {
        HashSet<OsdId> changed =
        [
            .. SelectOsds(map, new OperationStart { Kind = operation.Kind, Host = operation.Host }),
        ];
        changed.SymmetricExceptWith(OperationTable.GetOsds(map, operation));
        return operation.Kind != OperationKind.RemoveHost || changed.Count == 0
            ? null
            : $"{string.Join(", ", changed.Order())} joined or left {operation.Host} during its removal; "
                + $"run 'cairn operation cancel {operation.Id}', and start again";
    }

    public static OsdId[] SelectOsds(OsdMap map, OperationStart start) => [.. (
                start.Kind != OperationKind.RemoveHost ? start.Osds
                : map.Crush.Tree.FindBucket(start.Host) is { } host
                    ? map.Crush.Tree.GetDevicesUnder(host.Id).Where(id => map.GetOsd(new OsdId(id)) is not null)
                : []
            ).Distinct().Order().Select(static id => new OsdId(id))];

    private static ChangeResult? Validate(Draft draft, OperationStart start, OsdId[] osds)
    {
        CrushTree tree = draft.Map.Crush.Tree;
        bool isWellFormed = start.Kind switch
        {
            OperationKind.Replace => osds.Length == 1 && start.Host == "",
            OperationKind.Drain or OperationKind.Retire => osds.Length > 0 && start.Host == "" && !start.SkipDrain,
            OperationKind.RemoveHost => !start.SkipDrain,
            _ => false,
        };
        if (!isWellFormed)
        {
            return ChangeResult.Invalid("the operation's type does not match its OSDs or its host");
        }

        if (
            start.Kind == OperationKind.RemoveHost
            && (tree.FindBucket(start.Host) is not { } host || tree.GetTypeName(host.Id) != "host")
        )
        {
            return ChangeResult.NotFound(
                ErrorCode.HostNotFound,
                $"host '{start.Host}' does not exist; see 'cairn host ls'"
            );
        }

        OsdId[] unknown = [.. osds.Where(o => draft.Map.GetOsd(o) is null)];
        return unknown.Length > 0
            ? ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{unknown[0].Value} does not exist")
            : null;
    }

    /// <summary>
    /// With a CRUSH weight of zero, data moves only once. An OSD that is only marked out still contributes to its
    /// host's weight, and data would move again when it is removed. That is what a replacement wants, because the new
    /// disk takes the same place.
    /// </summary>
    private static void BeginDrain(Draft draft, OperationRecord operation, bool zeroWeight)
    {
        OperationTarget[] weighted =
        [
            .. operation.Targets.Where(t => zeroWeight && draft.Map.Crush.Tree.GetWeight(t.Osd) > 0),
        ];
        Array.ForEach(weighted, t => t.CrushWeight = draft.Map.Crush.Tree.GetWeight(t.Osd)!.Value);
        SetCrushWeights(draft, weighted, static _ => 0);
        OsdId[] osds = OperationTable.GetOsds(draft.Map, operation);
        if (operation.Kind == OperationKind.Drain)
        {
            // An upmap would keep a PG on an OSD that is in, whatever its weight.
            IEnumerable<PgId> pinned = draft
                .Map.PgUpmapItems.Where(p => p.Value.Any(i => osds.Contains(i.To)))
                .Select(static p => p.Key);
            draft.Map = draft.Map with { PgUpmapItems = draft.Map.PgUpmapItems.RemoveRange(pinned) };
            return;
        }

        foreach (OperationTarget target in operation.Targets)
        {
            target.WasIn |= draft.GetOsd(new OsdId(target.Osd))!.In;
        }

        _ =
            osds.Length == 0
                ? null
                : OsdStateHandler.MarkOut(draft, new OsdOut { Osds = { osds.Select(static o => o.Value) } });
    }

    private static void SetCrushWeights(
        Draft draft,
        IEnumerable<OperationTarget> targets,
        Func<OperationTarget, uint> getWeight
    )
    {
        CrushEditor editor = new(draft.Map.Crush);
        OperationTarget[] changed = [.. targets];
        Array.ForEach(changed, t => editor.Reweight(draft.Map.Crush.Tree.GetName(t.Osd), getWeight(t)));
        draft.Map = changed.Length == 0 ? draft.Map : draft.Map with { Crush = editor.ToMap() };
    }

    private static string TryRemoveItem(Draft draft, string item)
    {
        try
        {
            CrushEditor editor = new(draft.Map.Crush);
            editor.Remove(item);
            draft.Map = draft.Map with { Crush = editor.ToMap() };
            return $"removed {item} from the CRUSH map";
        }
        catch (CrushException refused)
        {
            return $"{item} remains in the CRUSH map: {refused.Message}";
        }
    }

    private static OperationRecord Create(Draft draft, OperationKind kind, string owner) =>
        new()
        {
            Id = draft.Operations.NextId,
            Kind = kind,
            Owner = owner,
            StartedUnixMs = draft.StampUnixMs,
            Phase = OperationPhase.Running,
        };

    private static void End(Draft draft, OperationRecord operation, OperationPhase phase, string outcome) =>
        draft.Operations = draft.Operations.With(
            new OperationRecord(operation)
            {
                Phase = phase,
                EndedUnixMs = Math.Max(1, draft.StampUnixMs),
                Outcome = outcome,
            }
        );
}
