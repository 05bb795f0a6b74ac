using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;
using CrushBucket = Cairn.Crush.CrushBucket;

namespace Cairn.Monitor.State.Operations;

/// <summary>
/// Starts, advances and cancels operations on OSDs. An operation is recorded in the same entry as its first change, and
/// each later step is one entry, so a new leader simply continues. <see cref="OsdOperationPolicy"/> decides when a step is
/// safe.
/// </summary>
internal static class OsdOperationHandler
{
    /// <summary>
    /// Starts a long operation, unless it conflicts with one that is in progress. Repeating a request returns the
    /// existing operation.
    /// </summary>
    public static ChangeResult Start(Draft draft, OperationStart start, string owner)
    {
        OsdMap map = draft.Map;
        OsdId[] osds = SelectOsds(map, start);
        ChangeResult? refusal = Validate(draft, start, osds);
        if (refusal is not null)
        {
            return refusal;
        }

        OperationRecord[] overlapping = [.. draft.Operations.Active.Where(other => Overlaps(map, other, start, osds))];
        if (overlapping.Length == 1 && IsSameRequest(map, overlapping[0], start, osds))
        {
            ulong id = overlapping[0].Id;
            return ChangeResult.Ok($"operation {id} is already in progress") with { Operation = id };
        }

        // The new operation must be able to replace every operation that works on the same OSDs or host.
        OperationRecord? conflict = overlapping.FirstOrDefault(other => !CanTakeOver(map, other, start, osds));
        if (conflict is not null)
        {
            return RefuseConflict(map, conflict);
        }

        refusal = CheckHostKeyIsUnused(draft, start.Kind, start.Host);
        if (refusal is not null)
        {
            return refusal;
        }

        ulong operationId = Begin(draft, start, owner, osds, superseded: overlapping);
        return ChangeResult.Ok($"started operation {operationId}") with { Operation = operationId };
    }

    private static ChangeResult RefuseConflict(OsdMap map, OperationRecord conflict)
    {
        string conflictOsds = string.Join(", ", OperationTable.GetOsds(map, conflict));
        return ChangeResult.Refused(
            ErrorCode.InUse,
            $"operation {conflict.Id} of {conflict.Owner} is already working on {conflictOsds}; "
                + OperationAdvice.WaitOrCancel(conflict.Id)
        );
    }

    /// <summary>
    /// Advances an operation (a long-running task, such as removing a host) as the leader has decided. It either starts
    /// stopping its OSDs or completes.
    /// </summary>
    public static ChangeResult Advance(Draft draft, OperationStep step)
    {
        OperationRecord? operation = draft.Operations.Active.FirstOrDefault(record => record.Id == step.Id);
        if (operation is null || operation.IsHalted)
        {
            return ChangeResult.NotFound(ErrorCode.NotFound, $"operation {step.Id} is not in progress");
        }

        // The removal of a host must not continue if OSDs have joined or left that host.
        string? hostChange = FindHostChange(draft.Map, operation);
        if (hostChange is not null)
        {
            return ChangeResult.Refused(ErrorCode.ConcurrentChange, hostChange);
        }

        if (step.Phase == OperationPhase.Stopping)
        {
            OperationRecord stopping = new(operation) { Phase = OperationPhase.Stopping };
            draft.Operations = draft.Operations.With(stopping);
            return ChangeResult.Ok();
        }

        // Any other step completes the operation, unless an OSD that it would destroy or remove is up again.
        return CompleteUnlessRestarted(draft, operation);
    }

    /// <summary>
    /// Completes an operation. Except for a drain, that destroys or removes its OSDs, so they must be down.
    /// </summary>
    private static ChangeResult CompleteUnlessRestarted(Draft draft, OperationRecord operation)
    {
        OsdId[] osds = OperationTable.GetOsds(draft.Map, operation);
        if (operation.Kind != OperationKind.Drain && osds.Any(draft.Map.IsUp))
        {
            return ChangeResult.Refused(ErrorCode.OsdUp, "an OSD has been started again");
        }

        // A drain can take hours, during which a guest may have been started on the host.
        ChangeResult? refusal = CheckHostKeyIsUnused(draft, operation.Kind, operation.Host);
        if (refusal is not null)
        {
            return refusal;
        }

        Complete(draft, operation, osds);
        return ChangeResult.Ok();
    }

    /// <summary>Stops an operation without undoing it, until it is canceled or its command is repeated.</summary>
    public static void Halt(Draft draft, OperationRecord operation, string reason)
    {
        OperationRecord halted = new(operation)
        {
            Phase = OperationPhase.Failed,
            ErrorNumber = (uint)ErrorCode.PermissionDenied,
            Outcome = reason,
        };
        draft.Operations = draft.Operations.With(halted);
    }

    /// <summary>Refuses an operation that removes a host, if that would revoke a key with open volumes.</summary>
    public static ChangeResult? CheckHostKeyIsUnused(Draft draft, OperationKind kind, string host) =>
        kind == OperationKind.RemoveHost ? KeyRevocationHandler.CheckHostRemoval(draft, host) : null;

    /// <summary>
    /// Cancels an operation, and undoes its changes to the map. OSDs that it has stopped are not started again.
    /// </summary>
    public static ChangeResult Cancel(Draft draft, OperationCancel cancel, string entity)
    {
        OperationRecord? operation = draft.Operations.Records.GetValueOrDefault(cancel.Id);
        if (operation is null)
        {
            return ChangeResult.NotFound(
                ErrorCode.NotFound,
                $"operation {cancel.Id} does not exist; see 'cairn operation ls'"
            );
        }

        if (!operation.IsRunByLeader)
        {
            return OperationCommandHandler.Apply(draft, new OperationCommand { Cancel = cancel.Id }, entity);
        }

        OsdId[] osds = OperationTable.GetOsds(draft.Map, operation);
        string? reason = GetCancelRefusalReason(draft, operation, osds, cancel);
        if (reason is not null)
        {
            return ChangeResult.Refused(ErrorCode.Refused, $"cannot cancel operation {cancel.Id}: {reason}");
        }

        // Nothing is undone for OSDs that have been removed or replaced in the meantime.
        OperationTarget[] targets = [.. operation.Targets.Where(target => osds.Contains(new OsdId(target.Osd)))];
        DrainEditor.Undo(draft, targets);
        End(draft, operation, OperationPhase.Canceled, $"canceled by {entity}");

        return ChangeResult.Ok(DescribeCancellation(draft.Map, cancel, osds));
    }

    /// <summary>Returns the reply to a cancellation, which names the OSDs that must be started again.</summary>
    private static string DescribeCancellation(OsdMap map, OperationCancel cancel, OsdId[] osds)
    {
        string message = $"canceled operation {cancel.Id}";
        OsdId[] down = [.. osds.Where(osd => !map.IsUp(osd))];
        if (down.Length > 0)
        {
            message += $"; to use {string.Join(", ", down)} again, start the daemon(s)";
        }

        return message;
    }

    /// <summary>
    /// Tracks a CA rotation as an operation. Each step of a rotation is a separate command, so this infers the progress
    /// from how a command has changed the trusted CAs.
    /// </summary>
    /// <param name="before">The trusted CAs before the command, or null if the CA had never been rotated.</param>
    /// <param name="entity">The client that sent the command.</param>
    public static void TrackCaRotation(Draft draft, TrustedCaList? before, string entity)
    {
        TrustedCaList? after = draft.Map.Revocations.TrustedCas;
        if (after is null || after.Equals(before))
        {
            return;
        }

        // The first step of a rotation creates its operation. Later steps find it, and store it again unchanged.
        OperationRecord? operation = draft.Operations.Active.FirstOrDefault(static r =>
            r.Kind == OperationKind.RotateCa
        );
        operation ??= Create(draft, OperationKind.RotateCa, entity);
        draft.Operations = draft.Operations.With(operation);

        // Next is the incoming CA and Previous is the outgoing one. The rotation has ended once neither is trusted.
        bool hasEnded = after.Next.IsEmpty && after.Previous.IsEmpty;
        if (!hasEnded)
        {
            return;
        }

        EndCaRotation(draft, operation, before, after, entity);
    }

    /// <summary>
    /// Checks that a host that is being removed still has exactly the OSDs for which that was approved.
    /// </summary>
    /// <returns>The problem, or null if there is none or the operation does not remove a host.</returns>
    public static string? FindHostChange(OsdMap map, OperationRecord operation)
    {
        if (operation.Kind != OperationKind.RemoveHost)
        {
            return null;
        }

        HashSet<OsdId> joinedOrLeft = [.. GetOsdsOfHost(map, operation.Host)];
        joinedOrLeft.SymmetricExceptWith(OperationTable.GetOsds(map, operation));
        if (joinedOrLeft.Count == 0)
        {
            return null;
        }

        return $"{string.Join(", ", joinedOrLeft.Order())} joined or left {operation.Host} during its removal; "
            + $"run 'cairn operation cancel {operation.Id}', and start again";
    }

    /// <summary>Returns the OSDs that a request applies to, in ascending order and without duplicates.</summary>
    public static OsdId[] SelectOsds(OsdMap map, OperationStart start)
    {
        IEnumerable<OsdId> osds =
            start.Kind == OperationKind.RemoveHost
                ? GetOsdsOfHost(map, start.Host)
                : start.Osds.Select(static id => new OsdId(id));
        return [.. osds.Distinct().Order()];
    }

    /// <summary>Whether a request replaces an OSD without draining it, because it says so or the OSD is down.</summary>
    public static bool SkipsDrain(OsdMap map, OperationStart start, OsdId[] osds) =>
        start.Kind == OperationKind.Replace && (start.SkipDrain || !map.IsUp(osds[0]));

    /// <summary>
    /// Records whether the rotation was completed or aborted, from the trusted CAs before and after it ended.
    /// </summary>
    private static void EndCaRotation(
        Draft draft,
        OperationRecord operation,
        TrustedCaList? before,
        TrustedCaList after,
        string entity
    )
    {
        // The last step drops the previous CA and keeps the current one. Any other ending is an abort.
        bool hasDroppedOldCa = before is not null && !before.Previous.IsEmpty && before.Current == after.Current;
        if (hasDroppedOldCa)
        {
            End(draft, operation, OperationPhase.Completed, outcome: "");
        }
        else
        {
            End(draft, operation, OperationPhase.Canceled, $"aborted by {entity}");
        }
    }

    private static IEnumerable<OsdId> GetOsdsOfHost(OsdMap map, string hostName)
    {
        CrushBucket? host = map.Crush.Tree.FindBucket(hostName);
        if (host is null)
        {
            return [];
        }

        IEnumerable<OsdId> devices = map.Crush.Tree.GetDevicesUnder(host.Id).Select(static id => new OsdId(id));
        return devices.Where(osd => map.GetOsd(osd) is not null);
    }

    /// <summary>
    /// Checks that a request has the arguments that its kind needs, and that its host and OSDs exist.
    /// </summary>
    /// <returns>The refusal, or null if the request is valid.</returns>
    private static ChangeResult? Validate(Draft draft, OperationStart start, OsdId[] osds)
    {
        if (!HasArgumentsForKind(start, osds))
        {
            return ChangeResult.Invalid("the operation's type does not match its OSDs or its host");
        }

        if (start.Kind == OperationKind.RemoveHost && !IsHost(draft.Map.Crush.Tree, start.Host))
        {
            return ChangeResult.NotFound(
                ErrorCode.HostNotFound,
                $"host '{start.Host}' does not exist; see 'cairn host ls'"
            );
        }

        foreach (OsdId osd in osds)
        {
            if (draft.Map.GetOsd(osd) is null)
            {
                return ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{osd.Value} does not exist");
            }
        }

        return null;
    }

    private static bool HasArgumentsForKind(OperationStart start, OsdId[] osds)
    {
        bool hasHost = start.Host != "";
        return start.Kind switch
        {
            OperationKind.Replace => osds.Length == 1 && !hasHost,
            OperationKind.Drain or OperationKind.Retire => osds.Length > 0 && !hasHost && !start.SkipDrain,
            OperationKind.RemoveHost => !start.SkipDrain,
            _ => false,
        };
    }

    /// <summary>
    /// Stores a new operation, makes its first change to the map, and cancels the operations that it supersedes.
    /// </summary>
    /// <returns>The ID of the new operation.</returns>
    private static ulong Begin(
        Draft draft,
        OperationStart start,
        string owner,
        OsdId[] osds,
        OperationRecord[] superseded
    )
    {
        OperationRecord operation = Create(draft, start.Kind, owner);
        operation.Host = start.Host;
        operation.Pgs = start.Pgs;
        foreach (OsdId osd in osds)
        {
            operation.Targets.Add(CreateTarget(draft, osd, superseded));
        }

        if (SkipsDrain(draft.Map, start, osds))
        {
            operation.Phase = OperationPhase.Stopping;
        }
        else
        {
            DrainEditor.Begin(draft, operation, start);
        }

        foreach (OperationRecord replaced in superseded)
        {
            End(draft, replaced, OperationPhase.Canceled, $"replaced by operation {operation.Id}");
        }

        if (start.Kind == OperationKind.RemoveHost)
        {
            draft.DiskAllowances = draft.DiskAllowances.Without(start.Host);
        }

        draft.Operations = draft.Operations.With(operation);
        return operation.Id;
    }

    private static bool IsHost(CrushTree tree, string name)
    {
        CrushBucket? bucket = tree.FindBucket(name);
        return bucket is not null && tree.GetTypeName(bucket.Id) == "host";
    }

    /// <summary>Whether an existing operation works on one of the requested OSDs, or on the requested host.</summary>
    private static bool Overlaps(OsdMap map, OperationRecord existing, OperationStart start, OsdId[] osds)
    {
        bool hasSameHost = existing.Host != "" && existing.Host == start.Host;
        return WorksOnAny(map, existing, osds) || hasSameHost;
    }

    private static bool WorksOnAny(OsdMap map, OperationRecord operation, OsdId[] osds) =>
        OperationTable.GetOsds(map, operation).Intersect(osds).Any();

    /// <summary>Whether an existing operation already does what the request asks for.</summary>
    private static bool IsSameRequest(OsdMap map, OperationRecord existing, OperationStart start, OsdId[] osds)
    {
        if (
            existing.IsHalted
            || existing.Kind != start.Kind
            || !OperationTable.GetOsds(map, existing).SequenceEqual(osds)
        )
        {
            return false;
        }

        bool cutsDrainShort = start.SkipDrain && existing.Phase != OperationPhase.Stopping;
        return !cutsDrainShort;
    }

    /// <summary>
    /// Whether a request can supersede an existing operation. It may take over a drain or repeat a halted operation,
    /// and a replacement may stop waiting for its own drain. The request must include all OSDs of the existing operation.
    /// </summary>
    private static bool CanTakeOver(OsdMap map, OperationRecord existing, OperationStart start, OsdId[] osds)
    {
        bool continuesIt = existing.Kind == start.Kind && (start.SkipDrain || existing.IsHalted);
        if (existing.Kind != OperationKind.Drain && !continuesIt)
        {
            return false;
        }

        return OperationTable.GetOsds(map, existing).All(osds.Contains);
    }

    /// <summary>
    /// Creates the target of a new operation. If an earlier operation has already drained the OSD, its target is
    /// copied, because it has the weight that canceling must restore. That includes a drain that has completed.
    /// </summary>
    private static OperationTarget CreateTarget(Draft draft, OsdId osd, OperationRecord[] overlapping)
    {
        IEnumerable<OperationRecord> earlier = overlapping.Concat(GetCompletedDrains(draft, osd));
        OperationTarget? inherited = earlier
            .SelectMany(static operation => operation.Targets)
            .FirstOrDefault(target => target.Osd == osd.Value);
        if (inherited is not null)
        {
            return inherited.Clone();
        }

        Guid uuid = draft.Map.GetOsd(osd)!.Uuid;
        return new OperationTarget { Osd = osd.Value, Uuid = WireGuid.Write(uuid) };
    }

    /// <summary>Returns the completed drains of an OSD, newest first, if its CRUSH weight is still zero.</summary>
    private static IEnumerable<OperationRecord> GetCompletedDrains(Draft draft, OsdId osd)
    {
        OsdMap map = draft.Map;
        bool isStillDrained = map.Crush.Tree.GetWeight(osd.Value) == 0;
        if (!isStillDrained)
        {
            return [];
        }

        IEnumerable<OperationRecord> newestFirst = draft.Operations.Records.Values.Reverse();
        return newestFirst
            .Where(static operation => operation is { Kind: OperationKind.Drain, Phase: OperationPhase.Completed })
            .Where(drain => OperationTable.GetOsds(map, drain).Contains(osd));
    }

    /// <summary>Destroys or removes the OSDs if the kind of operation calls for it, and ends the operation.</summary>
    private static void Complete(Draft draft, OperationRecord operation, OsdId[] osds)
    {
        // A destroyed OSD keeps its ID for the replacement disk, whereas a removed one leaves the map. A drain keeps
        // its OSDs.
        List<string> messages = [];
        if (operation.Kind == OperationKind.Replace)
        {
            DestroyOsds(draft, osds, messages);
        }
        else if (operation.Kind != OperationKind.Drain)
        {
            RemoveOsds(draft, osds, messages);
        }

        string? crushItem = FindCrushItemToRemove(draft.Map, operation, osds);
        if (crushItem is not null)
        {
            string message = TryRemoveItem(draft, crushItem);
            messages.Add(message);
        }

        bool removesHost = operation.Kind == OperationKind.RemoveHost;
        string? revoked = removesHost ? KeyRevocationHandler.RevokeRemovedHost(draft, operation.Host) : null;
        if (revoked is not null)
        {
            // The outcome is truncated, and a host can have many OSDs.
            messages.Insert(0, revoked);
        }

        string outcome = ClusterLogRecorder.Truncate(string.Join("; ", messages));
        End(draft, operation, OperationPhase.Completed, outcome);
        ClusterLogRecorder.RecordCompletion(draft, operation, osds);
    }

    private static void DestroyOsds(Draft draft, OsdId[] osds, List<string> messages)
    {
        foreach (OsdId osd in osds)
        {
            if (draft.Map.GetOsd(osd)!.Destroyed)
            {
                continue;
            }

            ChangeResult result = OsdLifecycleHandler.Destroy(
                draft,
                new OsdDestroy { Osd = osd.Value, Confirm = true }
            );
            messages.Add(result.Message);
        }
    }

    private static void RemoveOsds(Draft draft, OsdId[] osds, List<string> messages)
    {
        foreach (OsdId osd in osds)
        {
            ChangeResult result = OsdLifecycleHandler.Remove(draft, new OsdRemove { Osd = osd.Value, Confirm = true });
            messages.Add(result.Message);
        }
    }

    /// <summary>
    /// Returns the name of the CRUSH item that a completing operation removes, or null if there is none.
    /// </summary>
    private static string? FindCrushItemToRemove(OsdMap map, OperationRecord operation, OsdId[] osds)
    {
        // Without an entry in the CRUSH map, the replacement adds itself with its own weight instead of inheriting
        // zero.
        bool hasZeroedWeight = operation.Targets.Count == 1 && operation.Targets[0].HasCrushWeight;
        if (operation.Kind == OperationKind.Replace && hasZeroedWeight && osds.Length == 1)
        {
            return osds[0].ToString();
        }

        CrushBucket? host = map.Crush.Tree.FindBucket(operation.Host);
        bool isHostEmpty = host is not null && host.Items.Length == 0;
        return isHostEmpty ? operation.Host : null;
    }

    /// <summary>Returns the reason why an operation cannot be canceled, or null if it can.</summary>
    private static string? GetCancelRefusalReason(
        Draft draft,
        OperationRecord operation,
        OsdId[] osds,
        OperationCancel cancel
    )
    {
        // A completed drain can still be canceled, which restores the weights of its OSDs.
        bool isIrreversible = operation.Phase == OperationPhase.Completed && operation.Kind != OperationKind.Drain;
        if (operation.Phase == OperationPhase.Canceled || isIrreversible)
        {
            return "it has already ended";
        }

        if (operation.Kind == OperationKind.RotateCa)
        {
            return "run 'cairn auth rotate-ca --abort' instead";
        }

        foreach (OperationRecord other in draft.Operations.Active)
        {
            if (other.Id != cancel.Id && WorksOnAny(draft.Map, other, osds))
            {
                return $"operation {other.Id} is now working on its OSDs";
            }
        }

        if (operation.Phase == OperationPhase.Stopping && osds.Any(draft.Map.IsUp) && !cancel.Force)
        {
            return "its OSDs have been asked to stop, and may do so at any moment; "
                + "wait until they are down, or use --force";
        }

        return null;
    }

    /// <summary>
    /// Removes an item from the CRUSH map if possible, and returns a message that describes the result.
    /// </summary>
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

    private static void End(Draft draft, OperationRecord operation, OperationPhase phase, string outcome)
    {
        OperationRecord ended = new(operation)
        {
            Phase = phase,
            EndedUnixMs = Math.Max(1, draft.StampUnixMs),
            Outcome = outcome,
            ErrorNumber = 0,
        };
        draft.Operations = draft.Operations.With(ended);
    }
}
