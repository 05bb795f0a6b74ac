using Cairn.Admin.Status;
using Cairn.Maps.Stats;

namespace Cairn.Web.Queries;

/// <summary>
/// Maps a failed health check to the actions that can fix it. The names come from the check's subjects. Its text is
/// never used, because daemons and clients contribute to that text.
/// </summary>
internal static class HealthFixes
{
    /// <summary>The most OSDs, PGs, pools or other subjects of one check for which the same fix is offered.</summary>
    private const int MaxSubjects = 3;

    /// <summary>Returns the actions that the console offers for a failed check. Some checks have none.</summary>
    public static IReadOnlyList<Fix> For(FailedHealthCheck check)
    {
        switch (check.Code)
        {
            case "OSD_DOWN":
            case "OSD_SLOW_DISK":
            case "OSD_TOO_MANY_REPAIRS":
            case "FAILED_DAEMON":
                return ForFailedOsds(check);
            case "PG_DAMAGED":
                return ForSubjects(check, HealthSubjectKind.Pg, pg => Repair($"Repair PG {pg}", pg));
            case "OSD_SCRUB_ERRORS":
                return ForSubjects(check, HealthSubjectKind.Osd, osd => Repair($"Repair the PGs of {osd}", osd));
            case "PG_NOT_SCRUBBED":
                return [Create("scrub", "Scrub now")];
            case "PG_NOT_DEEP_SCRUBBED":
                return [Create("scrub", "Deep scrub now", ("deep", "true"))];
            case "OSDMAP_FLAGS":
                return ForSubjects(check, HealthSubjectKind.ClusterFlag, UnsetFlag);
            case "OSD_FLAGS":
                return ForSubjects(check, HealthSubjectKind.Osd, UnsetNoOut);
            case "HOST_IN_MAINTENANCE":
                return ForSubjects(check, HealthSubjectKind.Host, EndMaintenance);
            case "OPERATION_FAILED":
                return ForFailedOperations(check);
            case "OPERATION_STALLED":
                return ForSubjects(check, HealthSubjectKind.Operation, CancelOperation);
            case "RECENT_CRASH":
                return [Create("crash-archive", "Archive the reports")];
            case "POOL_FULL":
            case "POOL_NEAR_FULL":
                return ForFullPools(check);
            case "POOL_NO_REDUNDANCY":
                return ForSubjects(check, HealthSubjectKind.Pool, Replicate);
            case "OSD_NEARFULL":
            case "OSD_BACKFILLFULL":
            case "OSD_FULL":
            case "PG_BACKFILL_FULL":
            case "PG_RECOVERY_FULL":
            case "POOL_BACKFILLFULL":
            case "LOW_RECOVERY_SPACE":
                return [Create("osd-balance", "Balance the OSDs"), AddHost()];
            case "TOO_FEW_OSDS":
            case "TOO_MANY_PGS":
                return [AddHost()];
            case "NETWORK_UNENCRYPTED":
                return [Create("encryption-set-mode-secure", "Encrypt the network")];
            default:
                return [];
        }
    }

    private static Fix[] ForFailedOsds(FailedHealthCheck check)
    {
        Fix[] replacements = ForSubjects(check, HealthSubjectKind.Osd, Replace);

        // A destroyed OSD is already being replaced, but it can still be marked out.
        CheckSubject? firstOsd = check.Subjects.FirstOrDefault(static subject =>
            subject.Kind is HealthSubjectKind.Osd or HealthSubjectKind.DestroyedOsd
        );
        return firstOsd is null ? [] : [.. replacements, MarkOut(firstOsd.Name)];
    }

    private static Fix[] ForFullPools(FailedHealthCheck check)
    {
        Fix[] byteQuotas = ForSubjects(check, HealthSubjectKind.ByteQuota, RaiseByteQuota);
        Fix[] objectQuotas = ForSubjects(check, HealthSubjectKind.ObjectQuota, RaiseObjectQuota);
        return [.. byteQuotas, .. objectQuotas];
    }

    private static Fix[] ForFailedOperations(FailedHealthCheck check)
    {
        Fix[] resumptions = ForSubjects(check, HealthSubjectKind.Operation, ResumeOperation);
        Fix[] cancellations = ForSubjects(check, HealthSubjectKind.Operation, CancelOperation);
        return [.. resumptions, .. cancellations];
    }

    /// <summary>Creates a fix for each of the check's first subjects of one kind.</summary>
    private static Fix[] ForSubjects(FailedHealthCheck check, HealthSubjectKind kind, Func<string, Fix> createFix)
    {
        IEnumerable<CheckSubject> subjects = check.Subjects.Where(subject => subject.Kind == kind).Take(MaxSubjects);
        return [.. subjects.Select(subject => createFix(subject.Name))];
    }

    private static Fix Replace(string osd) => Create("osd-replace", $"Replace {osd}", ("osd", osd));

    private static Fix MarkOut(string osd) => Create("osd-out", $"Mark {osd} out", ("osds", osd));

    private static Fix Repair(string label, string target) =>
        Create("scrub", label, ("repair", "true"), ("targets", target));

    private static Fix UnsetFlag(string flag) => Create("osd-unset", $"Unset {flag}", ("flags", flag));

    private static Fix UnsetNoOut(string osd) =>
        Create("osd-unset-group-noout", $"Unset noout on {osd}", ("osds", osd));

    private static Fix EndMaintenance(string host) =>
        Create("host-maintenance-exit", $"End the maintenance of {host}", ("host", host));

    private static Fix CancelOperation(string id) => Create("operation-cancel", $"Cancel operation {id}", ("id", id));

    private static Fix ResumeOperation(string id) => Create("operation-resume", $"Resume operation {id}", ("id", id));

    private static Fix RaiseByteQuota(string pool) =>
        Create("pool-set", $"Raise the quota of {pool}", ("setting", "quota_max_bytes"), ("pool", pool));

    private static Fix RaiseObjectQuota(string pool) =>
        Create("pool-set", $"Raise the object quota of {pool}", ("setting", "quota_max_objects"), ("pool", pool));

    private static Fix Replicate(string pool) =>
        Create("pool-set", $"Replicate {pool}", ("setting", "size"), ("value", "3"), ("pool", pool));

    private static Fix AddHost() => Create("host-add", "Add a host");

    private static Fix Create(string action, string label, params (string Key, string Value)[] arguments) =>
        new(action, label, arguments.ToDictionary());
}
