using System.Text.Json.Serialization;
using Cairn.Admin.Volumes;
using Cairn.Backups;
using Cairn.Maps.Stats;
using Cairn.Volumes;

namespace Cairn.Web.Queries;

/// <summary>
/// How serious a state is. It accompanies the text of the state, so that the front end never interprets that text.
/// </summary>
[JsonConverter(typeof(JsonStringEnumConverter<Severity>))]
internal enum Severity
{
    [JsonStringEnumMemberName("ok")]
    Ok,

    /// <summary>The state is unusual or temporary, but needs no attention.</summary>
    [JsonStringEnumMemberName("info")]
    Info,

    [JsonStringEnumMemberName("warning")]
    Warning,

    [JsonStringEnumMemberName("error")]
    Error,
}

/// <summary>Rates the states of PGs, volumes and backups.</summary>
internal static class Severities
{
    public static bool IsServing(PgStates states) => states.HasFlag(PgStates.Active) && !states.HasFlag(PgStates.Stale);

    public static bool HasLessRedundancy(PgStates states) =>
        states.HasFlag(PgStates.Degraded) || states.HasFlag(PgStates.Undersized);

    public static Severity OfPg(PgStates states)
    {
        bool isDamaged = states.HasFlag(PgStates.Inconsistent) || states.HasFlag(PgStates.RecoveryUnfound);
        if (!IsServing(states) || isDamaged)
        {
            return Severity.Error;
        }

        if (HasLessRedundancy(states))
        {
            return Severity.Warning;
        }

        return states.HasFlag(PgStates.Clean) ? Severity.Ok : Severity.Info;
    }

    public static Severity OfVolume(VolumeReport report)
    {
        if (!report.IsReadable || report.PoolProblem is not null)
        {
            return Severity.Error;
        }

        VolumeInfo volume = report.Volume;
        if (report.IsInterrupted || volume.WaitReason.Length > 0)
        {
            return Severity.Warning;
        }

        bool isOrdinary = volume.Operation == VolumeOperation.None && volume.MirrorRole == MirrorRole.None;
        return isOrdinary ? Severity.Ok : Severity.Info;
    }

    public static Severity OfBackup(BackupInfo backup) =>
        backup.IsComplete && backup.Damage.Length == 0 ? Severity.Ok : Severity.Warning;
}
