using System.Collections.Immutable;
using System.Text;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Losses;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Volumes;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Monitor.State.Losses;

/// <summary>Handles the commands that record and acknowledge losses of data.</summary>
internal static class LossHandler
{
    /// <summary>
    /// The room for the names of unfound objects in all records together. Every daemon and client receives the map, and
    /// this is enough for about a thousand objects of volumes.
    /// </summary>
    internal const int MaxNameBytes = 64 * 1024;

    /// <summary>The cost of a name in the map, in addition to its characters.</summary>
    private const int NameOverheadBytes = 8;

    /// <summary>Records the losses that <see cref="LossChecker"/> has taken from the reports of the PGs.</summary>
    public static ChangeResult Accept(Draft draft, LossAccept command)
    {
        if (command.Pgs.Count == 0 || command.Kinds.Count != command.Pgs.Count)
        {
            return ChangeResult.Invalid("specify the incomplete PGs whose loss you accept");
        }

        List<LossRecord> records = [];
        foreach ((string name, LossKind kind) in command.Pgs.Zip(command.Kinds))
        {
            ChangeResult? refusal = PgOverrideHandler.ParseExistingPg(draft.Map, name, out PgId pg);
            refusal ??= CheckReportIsCurrent(draft.Map, pg, new Epoch(command.ReportedEpoch));
            if (refusal is not null)
            {
                return refusal;
            }

            records.Add(CheckForCatalog(draft, CreateRecord(draft, pg, kind)));
        }

        string consequences = DescribeConsequences(draft.Map, records);
        if (!command.Confirm)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"this would permanently give up {consequences}, even if a lost OSD returns later; "
                    + "run 'cairn loss ls' to see what is affected, and pass --yes-i-really-mean-it to confirm"
            );
        }

        Store(draft, records);
        return ChangeResult.Ok($"gave up {consequences}");
    }

    /// <summary>Records the unfound objects of a PG, together with those of an earlier record for it.</summary>
    public static ChangeResult RecordUnfound(Draft draft, LossRecordUnfound command)
    {
        ChangeResult? refusal = PgOverrideHandler.ParseExistingPg(draft.Map, command.Pg, out PgId pg);
        if (refusal is not null)
        {
            return refusal;
        }

        if (command.Count == 0 || (ulong)command.Objects.Count > command.Count)
        {
            return ChangeResult.Invalid("the number of unfound objects must be positive, and include the listed ones");
        }

        if (!command.Delete && draft.Map.Pools[pg.Pool].Type == PoolType.Erasure)
        {
            return ChangeResult.Invalid(
                ErrorCode.NotSupported,
                $"pg {pg} is erasure-coded, so its unfound objects can be deleted but not reverted"
            );
        }

        LossKind kind = command.Delete ? LossKind.DeletedObjects : LossKind.RevertedObjects;
        LossRecord record = CreateRecord(draft, pg, kind);
        LossRecord earlier = draft.Map.Losses.Unacknowledged.FirstOrDefault(record.HasSameSubject) ?? record;

        LostObject[] added = [.. command.Objects.Select(LostObject.FromWire).Except(earlier.Objects)];
        ImmutableArray<LostObject> listed = TakeWhileThereIsRoom(draft.Map.Losses, added);
        bool isListComplete = listed.Length == added.Length && (ulong)command.Objects.Count == command.Count;
        record = record with
        {
            Objects = earlier.Objects.AddRange(listed),
            HasUnlistedObjects = earlier.HasUnlistedObjects || !isListComplete,
        };

        Store(draft, [CheckForCatalog(draft, record)]);
        return ChangeResult.Ok($"recorded the loss of {command.Count} unfound object(s) in pg {pg}");
    }

    public static ChangeResult Acknowledge(Draft draft, LossAcknowledge command)
    {
        // An epoch that has not been reached would cover losses that the administrator has never seen.
        if (command.ThroughEpoch > draft.Map.Epoch.Value)
        {
            return ChangeResult.Invalid(
                $"epoch {command.ThroughEpoch} is in the future; run 'cairn loss ls', and use the epoch that it prints"
            );
        }

        var records = ImmutableArray.CreateBuilder<LossRecord>();
        int acknowledged = 0;
        foreach (LossRecord record in draft.Map.Losses.Records)
        {
            if (record.IsAcknowledged || record.Epoch.Value > command.ThroughEpoch)
            {
                records.Add(record);
                continue;
            }

            acknowledged++;
            records.Add(record with { IsAcknowledged = true, Objects = [], HasUnlistedObjects = !record.IsOfWholePg });
        }

        if (acknowledged > 0)
        {
            draft.Map = draft.Map with { Losses = new LossTable(records.ToImmutable()) };
        }

        return ChangeResult.Ok($"acknowledged {acknowledged} loss(es)");
    }

    /// <summary>Adds losses to the map and applies them to the volumes, so that both take effect in one epoch.</summary>
    private static void Store(Draft draft, IReadOnlyList<LossRecord> records)
    {
        LossTable losses = draft.Map.Losses;
        foreach (LossRecord record in records)
        {
            losses = losses.With(record);
        }

        draft.Map = draft.Map with { Losses = losses };
        ChangeResult marked = CatalogEditor.RunAsMonitor(draft, editor =>
            VolumeLossMarker.MarkNewLosses(editor, records)
        );
        Invariant.Require(
            marked.Status == CommandStatus.Ok,
            $"the volumes of a loss were not marked: {marked.Message}"
        );
    }

    /// <summary>Refuses to act on a report if the PG may have found its data, or been recreated, since then.</summary>
    private static ChangeResult? CheckReportIsCurrent(OsdMap map, PgId pg, Epoch reportedIn)
    {
        bool hasOsdStarted = map.Osds.Any(osd => osd is not null && osd.UpFrom > reportedIn);
        bool hasPoolChanged = map.Pools[pg.Pool].LastChange > reportedIn;
        bool wasAccepted = map.Losses.Records.Any(record => record.Epoch > reportedIn && record.Covers(pg));
        if (!hasOsdStarted && !hasPoolChanged && !wasAccepted)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.PgUnavailable,
            $"the cluster has changed since pg {pg} last reported, so it may no longer be incomplete. "
                + "Nothing was changed; check 'cairn health detail' again in a few seconds"
        );
    }

    private static LossRecord CreateRecord(Draft draft, PgId pg, LossKind kind) =>
        new(pg, draft.Map.Pools[pg.Pool].PgNum, kind)
        {
            Epoch = draft.NextEpoch,
            UnixMs = draft.StampUnixMs,
            NewestSnapshot = draft.Map.NewestSnapshot,
        };

    /// <summary>Returns a complete record, with <see cref="LossRecord.AffectsVolumeCatalog"/> set.</summary>
    private static LossRecord CheckForCatalog(Draft draft, LossRecord record)
    {
        Pool pool = draft.Map.Pools[record.Pg.Pool];
        bool isCatalogAwaited = pool.Flags.HasFlag(PoolFlags.VolumeCatalog) && !draft.Volumes.IsLoaded(pool.Id);
        bool losesCatalog = isCatalogAwaited && VolumeCatalogLoss.IncludesDirectory(record);

        // The record replaces any with the same subject, whose warning must stay until it is acknowledged.
        bool replacesCatalogLoss = VolumeCatalogLoss.List(draft.Map).Any(record.HasSameSubject);
        return record with { AffectsVolumeCatalog = losesCatalog || replacesCatalogLoss };
    }

    private static string DescribeConsequences(OsdMap map, List<LossRecord> records)
    {
        List<string> parts = [];
        foreach (IGrouping<LossKind, LossRecord> group in records.GroupBy(static record => record.Kind))
        {
            string lost = group.Key == LossKind.AllObjects ? "all objects" : "the latest writes";
            string pgs = group.Count() == 1 ? $"pg {group.First().Pg}" : $"{group.Count()} PGs";
            parts.Add($"{lost} of {pgs}");
        }

        foreach (LossRecord record in records.Where(static record => record.AffectsVolumeCatalog))
        {
            parts.Add($"the only copy of the volume catalog of pool '{map.Pools[record.Pg.Pool].Name}'");
        }

        return string.Join(" and ", parts);
    }

    private static ImmutableArray<LostObject> TakeWhileThereIsRoom(LossTable losses, LostObject[] objects)
    {
        long usedBytes = losses.Records.SelectMany(static record => record.Objects).Sum(GetSize);
        var taken = ImmutableArray.CreateBuilder<LostObject>();
        foreach (LostObject lost in objects)
        {
            usedBytes += GetSize(lost);
            if (usedBytes > MaxNameBytes)
            {
                break;
            }

            taken.Add(lost);
        }

        return taken.ToImmutable();
    }

    private static long GetSize(LostObject lost) =>
        Encoding.UTF8.GetByteCount(lost.Namespace) + Encoding.UTF8.GetByteCount(lost.Name) + NameOverheadBytes;
}
