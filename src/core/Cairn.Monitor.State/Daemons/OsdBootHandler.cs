using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Daemons;

/// <summary>Handles the boot request of an OSD process that has started and asks to be marked up.</summary>
internal static class OsdBootHandler
{
    private const long BootRetryMs = 1000;

    /// <summary>
    /// Marks a booting OSD (storage daemon) up in the cluster map, or returns the reason why it cannot come up. If its
    /// previous process is still marked up, this only marks that one down, and the OSD has to retry.
    /// </summary>
    /// <param name="draft">
    /// The pending change to the map, whose versions are numbered by epoch. PreviousMap is the last committed version,
    /// and Map is the edited copy, which will be committed as NextEpoch.
    /// </param>
    /// <returns>On success, a result with the epoch from which the OSD is up.</returns>
    public static ChangeResult Apply(Draft draft, OsdBooted boot)
    {
        OsdId osd = new(boot.Osd);
        OsdState? state = draft.Map.GetOsd(osd);
        if (state is null)
        {
            return ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{boot.Osd} does not exist; create it first");
        }

        ChangeResult? wrongDisk = CheckDiskIdentity(osd, state, boot);
        if (wrongDisk is not null)
        {
            return wrongDisk;
        }

        // The key may have been revoked while the boot request was waiting to be proposed.
        string? revocation = draft.Map.Revocations.GetRevocationMessage(
            osd.ToString(),
            boot.Generation,
            boot.KeyId,
            draft.Map.Epoch
        );
        if (revocation is not null)
        {
            return ChangeResult.Refused(ErrorCode.CertificateRejected, revocation);
        }

        // The incarnation identifies one process of the OSD, so a match means that this process is already up.
        OsdRecord record = draft.GetOsdRecord(osd);
        bool isRepeatedRequest = state.Up && record.Incarnation == boot.Incarnation;
        if (isRepeatedRequest)
        {
            return ChangeResult.Ok($"{osd} is up") with { Epoch = state.UpFrom.Value };
        }

        // Other OSDs notice a restart only if a committed epoch shows the old process as down. Being down in the draft
        // is not enough, so this tests the committed map.
        bool isUpInCommittedMap = draft.PreviousMap.GetOsd(osd) is { Up: true };
        if (isUpInCommittedMap)
        {
            return MarkPreviousProcessDown(draft, osd, state);
        }

        ChangeResult? refusal = CheckBootAllowed(draft, osd, record, boot);
        if (refusal is not null)
        {
            return refusal;
        }

        ImmutableArray<OsdId> witnesses = FindUnreachedWitnesses(draft.Map, osd, record, boot);
        if (witnesses.Length > 0)
        {
            if (!CanTakeOver(draft, boot))
            {
                return ConfirmHold(draft, osd, state, boot, witnesses);
            }

            ReplaceUpOsdsWithAllies(draft, boot);
        }

        MarkUp(draft, osd, state, record, boot);
        string placementWarning = OsdPlacementHandler.Apply(draft, osd, boot);
        return ChangeResult.Ok($"{osd} is up") with
        {
            Epoch = draft.NextEpoch.Value,
            PlacementWarning = placementWarning,
        };
    }

    /// <summary>Marks the previous process of a restarted OSD down, and asks the new one to retry its boot.</summary>
    private static ChangeResult MarkPreviousProcessDown(Draft draft, OsdId osd, OsdState state)
    {
        // An earlier change in the same log entry may have marked it down already.
        if (state.Up)
        {
            OsdDownHandler.MarkDown(draft, osd, state, DownCause.ProcessGone, "the daemon restarted");
        }

        return ChangeResult.RetryLater(
            $"{osd} is still marked up; waiting for its previous instance to be marked down"
        );
    }

    /// <summary>Refuses an OSD that has been destroyed, or whose disk is not the one that the map lists.</summary>
    private static ChangeResult? CheckDiskIdentity(OsdId osd, OsdState state, OsdBooted boot)
    {
        if (state.Destroyed)
        {
            return ChangeResult.Refused(
                ErrorCode.StoreMismatch,
                $"{osd} has been destroyed; recreate it on a new disk"
            );
        }

        Guid diskUuid = WireGuid.Read(boot.Uuid);
        if (state.Uuid != diskUuid)
        {
            return ChangeResult.Refused(
                ErrorCode.StoreMismatch,
                $"UUID mismatch for {osd}: the map has {state.Uuid}, but the disk has {diskUuid}"
            );
        }

        return null;
    }

    /// <summary>Returns the reason why the OSD is not allowed to come up now, or null if it is.</summary>
    private static ChangeResult? CheckBootAllowed(Draft draft, OsdId osd, OsdRecord record, OsdBooted boot)
    {
        if (boot.FeatureLevel < draft.Map.RequiredOsdLevel)
        {
            return ChangeResult.RetryLater(
                ErrorCode.UpgradeRequired,
                $"{osd} supports feature level {boot.FeatureLevel}, "
                    + $"but the cluster requires {draft.Map.RequiredOsdLevel}; upgrade it",
                BootRetryMs
            );
        }

        if (draft.Map.Flags.HasFlag(OsdMapFlags.NoUp))
        {
            return ChangeResult.RetryLater("the noup flag is set", BootRetryMs);
        }

        if (draft.Map.GetOsd(osd)!.SlowDisk == SlowDiskState.Held)
        {
            return ChangeResult.RetryLater(
                $"{osd} is kept down because its disk is slow; see 'cairn health detail'",
                BootRetryMs
            );
        }

        long remainingDelayMs = record.BootDelayedUntilUnixMs - draft.ClockMs;
        if (remainingDelayMs > 0)
        {
            return ChangeResult.RetryLater($"{osd} is flapping, so its boot is delayed", remainingDelayMs);
        }

        return null;
    }

    /// <summary>Returns the up OSDs that keep a booting OSD down, because it is held and has not reached them.</summary>
    private static ImmutableArray<OsdId> FindUnreachedWitnesses(OsdMap map, OsdId osd, OsdRecord record, OsdBooted boot)
    {
        bool isSameProcess = record.Incarnation == boot.Incarnation;
        if (!HoldPolicy.IsHeld(map, osd, isSameProcess))
        {
            return [];
        }

        IEnumerable<OsdId> reached = boot.Reached.Select(static id => new OsdId(id));
        return HoldPolicy.SelectWitnesses(map, HoldPolicy.GetRequiredPeers(map, osd).Except(reached));
    }

    /// <summary>Whether the leader has chosen allies for a held OSD, and its choice still applies.</summary>
    private static bool CanTakeOver(Draft draft, OsdBooted boot)
    {
        if (boot.Allies.Count == 0)
        {
            return false;
        }

        // An OSD cannot come up and go down in the same epoch.
        if (draft.Map.Osds.Any(state => state is { Up: true } && state.UpFrom == draft.NextEpoch))
        {
            return false;
        }

        int groupSize = boot.Allies.Count + 1;
        return groupSize > HoldPolicy.CountUpHosts(draft.Map) && boot.Allies.All(ally => CanBootAsAlly(draft, ally));
    }

    private static bool CanBootAsAlly(Draft draft, OsdBooted ally)
    {
        OsdId osd = new(ally.Osd);
        OsdState? state = draft.Map.GetOsd(osd);
        if (state?.Hold is not { IsConfirmed: true })
        {
            return false;
        }

        return CheckDiskIdentity(osd, state, ally) is null
            && CheckBootAllowed(draft, osd, draft.GetOsdRecord(osd), ally) is null;
    }

    /// <summary>
    /// Holds every OSD that is up, and marks the allies of a booting OSD up. In separate epochs, either side could
    /// have the other marked down again. The OSDs that can reach the new group boot again at once.
    /// </summary>
    private static void ReplaceUpOsdsWithAllies(Draft draft, OsdBooted boot)
    {
        IEnumerable<OsdId> group = boot.Allies.Append(boot).Select(static member => new OsdId(member.Osd));
        var hold = new OsdHold(HoldPolicy.SelectWitnesses(draft.Map, group), IsConfirmed: false);
        string reason = $"replaced by {string.Join(", ", hold.Witnesses)}, which are on more hosts";
        for (int id = 0; id < draft.Map.Osds.Length; id++)
        {
            if (draft.Map.Osds[id] is { Up: true } state)
            {
                OsdDownHandler.MarkDown(draft, new OsdId(id), state with { Hold = hold }, DownCause.Stopped, reason);
            }
        }

        foreach (OsdBooted ally in boot.Allies)
        {
            OsdId osd = new(ally.Osd);
            MarkUp(draft, osd, draft.Map.GetOsd(osd)!, draft.GetOsdRecord(osd), ally);
            OsdPlacementHandler.Apply(draft, osd, ally);
        }
    }

    /// <summary>
    /// Refuses the boot of a held OSD, and records which links are still broken. It also records the OSD's addresses,
    /// because the witnesses connect to those in the map, and a restart may have changed them.
    /// </summary>
    private static ChangeResult ConfirmHold(
        Draft draft,
        OsdId osd,
        OsdState state,
        OsdBooted boot,
        ImmutableArray<OsdId> witnesses
    )
    {
        OsdState newState = state with
        {
            Hold = new OsdHold(witnesses, IsConfirmed: true),
            DataAddress = boot.DataAddress,
            HeartbeatAddress = boot.HeartbeatAddress,
            AdminAddress = boot.AdminAddress,
        };
        if (newState != state)
        {
            draft.SetOsd(osd, newState);
        }

        return ChangeResult.RetryLater(
            $"{osd} is kept down until it and {string.Join(", ", witnesses)} can connect to each other; "
                + "check the network and the firewalls between them",
            BootRetryMs
        );
    }

    /// <summary>
    /// Marks an OSD up, and records what it announced in its boot request. Unless the noin flag is set, a new OSD or
    /// one that was marked out automatically is marked in too, but not while its disk is slow.
    /// </summary>
    private static void MarkUp(Draft draft, OsdId osd, OsdState state, OsdRecord record, OsdBooted boot)
    {
        OsdState newState = WithLastCleanRun(state, boot) with
        {
            Up = true,
            UpFrom = draft.NextEpoch,
            New = false,
            Hold = null,
            DataAddress = boot.DataAddress,
            HeartbeatAddress = boot.HeartbeatAddress,
            AdminAddress = boot.AdminAddress,
        };

        bool canMarkIn = !draft.Map.Flags.HasFlag(OsdMapFlags.NoIn) && !state.IsSlow;
        if (canMarkIn)
        {
            // An OSD is in (assigned data) if its weight is positive. Only a new or AutoOut OSD gets a new weight here.
            newState = newState with { Weight = GetWeightAfterBoot(state, record), AutoOut = false };
        }

        draft.SetOsd(osd, newState);

        // Once the OSD is in, the weight that was saved when it was marked out is no longer needed.
        uint weightBeforeOut = canMarkIn && newState.In ? 0 : record.WeightBeforeOut;
        RecordBoot(draft, osd, record with { WeightBeforeOut = weightBeforeOut }, boot);

        draft.SetChangeReason(osd, DescribeBoot(state, record, boot));
    }

    /// <summary>
    /// Records the epochs during which the OSD last ran before it stopped cleanly. An OSD that crashed reports no such
    /// interval, so the previous one is kept.
    /// </summary>
    private static OsdState WithLastCleanRun(OsdState state, OsdBooted boot)
    {
        bool hasCleanInterval = boot.CleanEnd >= boot.CleanBegin && boot.CleanBegin > 0;
        if (!hasCleanInterval)
        {
            return state;
        }

        return state with
        {
            LastCleanBegin = new Epoch(boot.CleanBegin),
            LastCleanEnd = new Epoch(boot.CleanEnd),
        };
    }

    /// <summary>
    /// Stores the OSD's record with the details of its new process, and without those of its downtime.
    /// </summary>
    private static void RecordBoot(Draft draft, OsdId osd, OsdRecord record, OsdBooted boot)
    {
        OsdRecord newRecord = record with
        {
            DownSinceUnixMs = 0,
            DownByCommand = false,
            BootDelayedUntilUnixMs = 0,
            Incarnation = boot.Incarnation,
            Disk = boot.Disk,
            FeatureLevel = boot.FeatureLevel,
        };
        draft.SetOsdRecord(osd, newRecord);
    }

    /// <summary>
    /// Returns the weight of a booting OSD. A new OSD is marked in, and so is one that was marked out automatically.
    /// Any other OSD keeps its weight.
    /// </summary>
    private static uint GetWeightAfterBoot(OsdState state, OsdRecord record)
    {
        if (state.New)
        {
            return OsdState.FullWeight;
        }

        if (state.AutoOut)
        {
            return Math.Max(record.WeightBeforeOut, 1);
        }

        return state.Weight;
    }

    private static string DescribeBoot(OsdState state, OsdRecord record, OsdBooted boot)
    {
        if (state.New)
        {
            return "first start";
        }

        return record.Incarnation == boot.Incarnation ? "the daemon is still running" : "the daemon started";
    }
}
