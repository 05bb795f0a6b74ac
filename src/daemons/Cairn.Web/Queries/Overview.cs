using System.Text;
using System.Text.RegularExpressions;
using Cairn.Admin.Status;
using Cairn.Web.Hosting;

namespace Cairn.Web.Queries;

/// <summary>An action that fixes a problem, with the arguments that are already known.</summary>
internal sealed record Fix(string Action, string Label, IReadOnlyDictionary<string, string> Arguments);

/// <summary>A failed health check.</summary>
/// <param name="Advice">Its section of the health guide, as Markdown.</param>
/// <param name="Page">The page that shows more, or null.</param>
internal sealed record Cause(FailedHealthCheck Check, IReadOnlyList<Fix> Fixes, string Advice, string? Page);

/// <summary>The state of the cluster in one sentence, and its causes.</summary>
internal sealed partial record Overview(string Sentence, ClusterStatus Status, IReadOnlyList<Cause> Causes)
{
    private const int MaxDetailLines = 20;
    private const int MaxSubjects = 3;

    private static readonly Dictionary<string, string> Guide = Section()
        .Matches(Encoding.UTF8.GetString(StaticAssets.ReadResource("health.md")))
        .ToDictionary(static m => m.Groups[1].Value, static m => m.Groups[2].Value.Trim());

    public static Overview From(ClusterStatus status, ClusterHealth health) =>
        new(
            Summarize(status),
            status,
            [
                // An OSD that is down explains the PGs that are degraded, so it comes first.
                .. from check in health.Checks
                orderby check.Muted, check.Severity descending, check.Code.StartsWith("PG_", StringComparison.Ordinal)
                select new Cause(
                    check with
                    {
                        Detail = [.. check.Detail.Take(MaxDetailLines)],
                    },
                    [.. GetFixes(check)],
                    GetAdvice(check),
                    GetPage(check.Code)
                ),
            ]
        );

    /// <summary>
    /// The PGs' states decide what is said about the data, because the health checks allow them some time.
    /// </summary>
    private static string Summarize(ClusterStatus status)
    {
        bool AnyPg(Func<string[], bool> test) =>
            status.Data.PgStates.Any(state => state.Value > 0 && test(state.Key.Split('+')));
        bool Fails(params string[] codes) => status.Health.Checks.Any(check => codes.Contains(check.Code));
        (int down, int checks) = (
            (int)(status.Osds.Total - status.Osds.Up),
            status.Health.Checks.Count(static check => !check.Muted)
        );
        string data =
            AnyPg(static s => s is not ["unknown"] && (!s.Contains("active") || s.Contains("stale")))
            || status.Osds.Flags.Contains("pause")
            || Fails("PG_AVAILABILITY")
                ? "some data cannot be read or written"
            : AnyPg(static s => s is ["unknown"])
                ? "the monitors are waiting for the OSDs to report the state of some data"
            : Fails("PG_DAMAGED", "OBJECT_UNFOUND", "VOLUME_DAMAGED") ? "some data is damaged"
            : Fails("OSD_FULL", "POOL_FULL")
                ? $"some writes are blocked, because {(Fails("OSD_FULL") ? "an OSD" : "a pool")} is full"
            : Fails("VOLUME_IO_BLOCKED", "SLOW_OPS") ? "some requests are blocked"
            : AnyPg(static s => s.Contains("degraded") || s.Contains("undersized"))
                ? "all data is available, but with less redundancy"
            : checks > 0
                ? $"all data is available, but {Pluralize(checks, "problem")} {(checks == 1 ? "needs" : "need")} attention"
            : down > 0 ? "all data is available"
            : status.Health.Checks.Count > 0
                ? $"the cluster is healthy, except for {Pluralize(status.Health.Checks.Count, "muted check")}"
            : "the cluster is healthy";
        string sentence =
            down == 0 ? data : $"{down} of {status.Osds.Total} OSDs {(down == 1 ? "is" : "are")} down; {data}";
        return $"{char.ToUpperInvariant(sentence[0])}{sentence[1..]}.";
    }

    /// <summary>The guide's examples name an arbitrary OSD, and restarting that one would make things worse.</summary>
    private static string GetAdvice(FailedHealthCheck check) =>
        Regex.Replace(
            Guide.GetValueOrDefault(check.Code, ""),
            @"(?<=cairn-osd@|osd\.)\d+",
            Regex.Match(check.Detail is [var first, ..] ? first : "", @"^osd\.(\d+)") is { Success: true } osd
                ? osd.Groups[1].Value
                : "N"
        );

    /// <summary>
    /// Only names are taken from a check's text, never commands, because daemons and clients contribute to it.
    /// </summary>
    private static IEnumerable<Fix> GetFixes(FailedHealthCheck check)
    {
        const string Osd = @"^(osd\.\d+)\b",
            Pool = @"^pool '([\w.-]+)'",
            Pg = @"^pg (\d+\.[0-9a-f]+)\b";
        IEnumerable<Fix> ForEach(
            string pattern,
            string action,
            string label,
            string key,
            params (string, string)[] more
        ) =>
            check
                .Detail.Select(line => Regex.Match(line, pattern).Groups[1].Value)
                .Where(static name => name != "")
                .Distinct()
                .Take(MaxSubjects)
                .Select(name => new Fix(action, label.Replace("*", name), more.Append((key, name)).ToDictionary()));
        static Fix[] Once(string action, string label, params (string, string)[] arguments) =>
            [new(action, label, arguments.ToDictionary())];
        return check.Code switch
        {
            "OSD_DOWN" or "OSD_SLOW_DISK" or "OSD_TOO_MANY_REPAIRS" or "FAILED_DAEMON" =>
            [
                .. ForEach($"{Osd}(?!.*destroyed)", "osd-replace", "Replace *", "osd"),
                .. ForEach(Osd, "osd-out", "Mark * out", "osds").Take(1),
            ],
            "PG_DAMAGED" => ForEach(Pg, "scrub", "Repair PG *", "targets", ("repair", "true")),
            "OSD_SCRUB_ERRORS" => ForEach(Osd, "scrub", "Repair the PGs of *", "targets", ("repair", "true")),
            "PG_NOT_SCRUBBED" => Once("scrub", "Scrub now"),
            "PG_NOT_DEEP_SCRUBBED" => Once("scrub", "Deep scrub now", ("deep", "true")),
            "OSDMAP_FLAGS" => ForEach(@"^([\w-]+)$", "osd-unset", "Unset *", "flags"),
            "OSD_FLAGS" => ForEach(Osd, "osd-unset-group-noout", "Unset noout on *", "osds"),
            "HOST_IN_MAINTENANCE" => ForEach(
                @"^(\S+) is in",
                "host-maintenance-exit",
                "End the maintenance of *",
                "host"
            ),
            "OPERATION_STALLED" => ForEach(@"^operation (\d+)", "operation-cancel", "Cancel operation *", "id"),
            "RECENT_CRASH" => Once("crash-archive", "Archive the reports"),
            "POOL_FULL" or "POOL_NEAR_FULL" =>
            [
                .. ForEach(
                    $"{Pool}.*bytes",
                    "pool-set",
                    "Raise the quota of *",
                    "pool",
                    ("setting", "quota_max_bytes")
                ),
                .. ForEach(
                    $"{Pool}.*objects",
                    "pool-set",
                    "Raise the object quota of *",
                    "pool",
                    ("setting", "quota_max_objects")
                ),
            ],
            "POOL_NO_REDUNDANCY" => ForEach(
                Pool,
                "pool-set",
                "Replicate *",
                "pool",
                ("setting", "size"),
                ("value", "3")
            ),
            "OSD_NEARFULL"
            or "OSD_BACKFILLFULL"
            or "OSD_FULL"
            or "PG_BACKFILL_FULL"
            or "PG_RECOVERY_FULL"
            or "POOL_BACKFILLFULL" => [.. Once("osd-balance", "Balance the OSDs"), .. Once("host-add", "Add a host")],
            "TOO_FEW_OSDS" or "TOO_MANY_PGS" => Once("host-add", "Add a host"),
            "NETWORK_UNENCRYPTED" => Once("encryption-set-mode-secure", "Encrypt the network"),
            _ => [],
        };
    }

    private static string? GetPage(string code) =>
        code.Split('_')[0] switch
        {
            "PG" or "OBJECT" => "pgs",
            "OSD" or "HOST" => "hosts",
            "POOL" => "pools",
            "VOLUME" => "volumes",
            "BACKUP" => "backups",
            "OPERATION" => "operations",
            _ => null,
        };

    [GeneratedRegex(@"^### ([A-Z_]+)\n(.*?)(?=^##|\z)", RegexOptions.Multiline | RegexOptions.Singleline)]
    private static partial Regex Section();
}
