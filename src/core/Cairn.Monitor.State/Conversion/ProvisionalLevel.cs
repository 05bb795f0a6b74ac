using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Records;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;

namespace Cairn.Monitor.State.Conversion;

/// <summary>
/// Replays the start of a log that release 0.1 wrote before all monitors of a new cluster had answered the leader's
/// probe. That release took a silent monitor for an old one, and wrote at feature level 3 until it answered. OSDs that
/// booted in that time were recorded without a level, and so counted as old until their next report.
/// </summary>
/// <remarks>
/// The handlers know nothing of this. A command is either refused here, as it was then, or applied by the current
/// rules, after which the effects that it did not have then are removed. If neither reproduces its effect with
/// certainty, the log is refused.
/// </remarks>
internal static class ProvisionalLevel
{
    public const uint Level = 3;

    /// <summary>
    /// Whether release 0.1 wrote an entry or snapshot at the provisional level. Older versions, whose own feature level
    /// was 3, did not record the cluster time.
    /// </summary>
    public static bool Matches(uint level, long clockMs) => level == Level && clockMs != 0;

    /// <summary>
    /// Whether a daemon counts as old, so that commands must be passed to <see cref="ApplyCommand"/>.
    /// </summary>
    public static bool IsInEffect(Draft draft)
    {
        // The volume catalog is enabled only after the provisional period, so an established cluster does not have to
        // search its OSDs.
        if (draft.Map.VolumeFences is not null)
        {
            return false;
        }

        return draft.FeatureLevel == Level
            || FindOsdsWithoutLevel(draft.Map, draft.GetOsdRecord).Any(static osd => osd.Up);
    }

    /// <summary>Whether the volume catalog has to wait for a daemon that counts as old.</summary>
    public static bool DelaysCatalog(OsdMap map, uint level, Func<OsdId, OsdRecord> getRecord) =>
        level == Level || FindOsdsWithoutLevel(map, getRecord).Any(static osd => osd.Up || osd.In);

    /// <summary>Gives a command the effect that it had while a daemon counted as old.</summary>
    /// <param name="apply">Applies a command by the current rules.</param>
    /// <exception cref="UnsupportedFeatureLevelException">The effect of the command cannot be reproduced.</exception>
    public static ChangeResult ApplyCommand(Draft draft, Command command, Func<Command, ChangeResult> apply)
    {
        bool isProvisional = draft.FeatureLevel == Level;
        if (NeedsCurrentOsds(command) || (isProvisional && NeedsCurrentMonitors(command)))
        {
            return ChangeResult.Refused(
                ErrorCode.UpgradeRequired,
                "not all daemons have reported their feature level yet"
            );
        }

        OsdMap before = draft.Map;
        ChangeResult result = isProvisional ? ApplyAtProvisionalLevel(draft, command, apply) : apply(command);
        draft.Map = draft.Map with { Revocations = before.Revocations, PoolIdentities = before.PoolIdentities };
        return result;
    }

    /// <summary>Removes the records that were not kept at this level from the state after an entry.</summary>
    public static MonitorState RemoveNewerRecords(MonitorState state)
    {
        var osds = state.Osds;
        foreach ((OsdId osd, OsdRecord record) in state.Osds)
        {
            osds = osds.SetItem(osd, record with { FeatureLevel = 0, Disk = null, DownByCommand = false });
        }

        return state with
        {
            Osds = osds,
            Log = ClusterLog.Empty,
        };
    }

    /// <summary>
    /// Replays a command that release 0.1 logged while a new cluster was starting, when a provisional feature level
    /// gave commands fewer effects. The replay must reach the same state, but <paramref name="apply"/> knows only the
    /// current rules, so the additional effects are prevented or undone. If the old outcome may have been different,
    /// this throws.
    /// </summary>
    private static ChangeResult ApplyAtProvisionalLevel(Draft draft, Command command, Func<Command, ChangeResult> apply)
    {
        // These collections are immutable, so applying the command leaves the saved values as they are.
        var configBefore = draft.Config;
        var osdsBefore = draft.Osds;

        // New pools were not autoscaled at this level.
        Command withoutAutoscale = command.Clone();
        withoutAutoscale.PoolCreate?.Autoscale = false;
        ChangeResult result = apply(withoutAutoscale);
        if (MayDifferFromRelease01(command, result))
        {
            throw UnsupportedFeatureLevelException.CreateNotReplayable(
                Level,
                $"the log has a {command.ActionCase} command from before all monitors of the new cluster had started"
            );
        }

        // At this level, the map did not list removed pools, removing an OSD kept its configuration, and creating one
        // added no record.
        draft.Map = draft.Map with { RemovedPools = draft.PreviousMap.RemovedPools };
        if (command.OsdRemove is not null)
        {
            draft.Config = configBefore;
        }

        if (command.OsdCreate is not null)
        {
            draft.Osds = osdsBefore;
        }

        return result;
    }

    /// <summary>
    /// Whether the current rules may have decided a command differently than release 0.1 did. At the provisional level,
    /// some pool options were free text, and some names, limits and preconditions were not checked.
    /// </summary>
    private static bool MayDifferFromRelease01(Command command, ChangeResult result)
    {
        if (result.Code is ErrorCode.InvalidName or ErrorCode.CrushMapTooComplex or ErrorCode.ConcurrentChange)
        {
            return true;
        }

        return command.ActionCase switch
        {
            Action.PoolSet => WasFreeText(command.PoolSet.Variable),
            Action.AuthAdd => command.AuthAdd.Entity == ClientCaps.Administrator,
            Action.BlocklistAdd or Action.HealthMute => result.Status == CommandStatus.Invalid,
            Action.CrushSetMap => result.Status == CommandStatus.Ok,
            _ => false,
        };
    }

    private static bool WasFreeText(string poolOption) =>
        poolOption is "pg_autoscale_mode" or "scrub_min_interval" or "deep_scrub_interval";

    /// <summary>Whether release 0.1 refused the command while a monitor counted as old.</summary>
    private static bool NeedsCurrentMonitors(Command command) =>
        command.ActionCase switch
        {
            Action.AuthIssue
            or Action.AuthRenew
            or Action.HostGrant
            or Action.OsdMaintenance
            or Action.OperationStart => true,
            Action.AuthAdd => HasProfile(command.AuthAdd.Caps),
            Action.AuthCaps => HasProfile(command.AuthCaps.Caps),
            _ => false,
        };

    /// <summary>Whether release 0.1 refused the command while a monitor or an OSD counted as old.</summary>
    private static bool NeedsCurrentOsds(Command command) =>
        command.ActionCase switch
        {
            Action.AuthRevoke
            or Action.AuthRevokeOne
            or Action.AuthCreateToken
            or Action.AuthSetTrustedCas
            or Action.HostRevoke => true,
            Action.EncryptionSet or Action.NamespaceAcquire or Action.SnapshotCreate => true,
            Action.SnapshotScheduleSet => command.SnapshotScheduleSet.Rules.Count > 0,
            Action.PoolCreate => command.PoolCreate.Kind == PoolKind.Erasure,
            Action.AuthIssue => !command.AuthIssue.KeepExisting,
            Action.AuthAdd => HasRoleOnOsds(command.AuthAdd.Caps),
            Action.AuthCaps => HasRoleOnOsds(command.AuthCaps.Caps),
            _ => false,
        };

    private static bool HasProfile(Capabilities? caps) =>
        $"{caps?.Mon} {caps?.Osd}".Contains("profile", StringComparison.Ordinal);

    private static bool HasRoleOnOsds(Capabilities? caps)
    {
        if (caps is null)
        {
            return false;
        }

        if (!MonCaps.TryParse(caps.Mon, out MonCaps mon, out _) || !OsdCaps.TryParse(caps.Osd, out OsdCaps osd, out _))
        {
            return false;
        }

        return osd.HasRole || osd.IsVolumeHost || mon.Has(Role.VolumeHost | Role.VolumeHostIssuer);
    }

    /// <summary>Lists the OSDs that have booted, but were recorded without a feature level.</summary>
    private static IEnumerable<OsdState> FindOsdsWithoutLevel(OsdMap map, Func<OsdId, OsdRecord> getRecord)
    {
        for (int id = 0; id < map.Osds.Length; id++)
        {
            OsdState? osd = map.Osds[id];
            if (osd is null || osd.Destroyed)
            {
                continue;
            }

            bool hasBooted = osd.UpFrom > Epoch.None;
            if (hasBooted && getRecord(new OsdId(id)).FeatureLevel == 0)
            {
                yield return osd;
            }
        }
    }
}
