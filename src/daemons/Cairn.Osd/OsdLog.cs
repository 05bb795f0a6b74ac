using Cairn.Maps;
using Cairn.Pg.Effects;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd;

/// <summary>The OSD's log messages, with event IDs 3000 to 3999.</summary>
internal static partial class OsdLog
{
    [LoggerMessage(
        3001,
        LogLevel.Information,
        "osd.{Id} started with {Pgs} PGs at map epoch {Epoch}; data address {Data}, gRPC address {Admin}"
    )]
    public static partial void Started(this ILogger logger, int id, int pgs, Epoch epoch, string data, string admin);

    [LoggerMessage(3002, LogLevel.Information, "marked up in map epoch {Epoch}")]
    public static partial void Booted(this ILogger logger, Epoch epoch);

    [LoggerMessage(3003, LogLevel.Warning, "wrongly marked down in map epoch {Epoch}; booting again")]
    public static partial void WronglyMarkedDown(this ILogger logger, Epoch epoch);

    [LoggerMessage(3004, LogLevel.Warning, "boot request failed: {Reason}")]
    public static partial void BootFailed(this ILogger logger, string reason);

    [LoggerMessage(3019, LogLevel.Warning, "this OSD was not placed in the CRUSH map as requested: {Reason}")]
    public static partial void NotPlacedAsRequested(this ILogger logger, string reason);

    [LoggerMessage(
        3015,
        LogLevel.Warning,
        "not booting until this OSD at {Address} and {Peers} can connect to each other; "
            + "check the network, the firewall and the osd_addr option"
    )]
    public static partial void UnreachableByPeers(this ILogger logger, string address, string peers);

    [LoggerMessage(3016, LogLevel.Information, "stop requested by {Requester}")]
    public static partial void StopRequested(this ILogger logger, string requester);

    [LoggerMessage(3005, LogLevel.Information, "stopping")]
    public static partial void Stopping(this ILogger logger);

    [LoggerMessage(3006, LogLevel.Critical, "fatal error, exiting: {Reason}")]
    public static partial void FatalError(this ILogger logger, string reason, Exception? exception);

    [LoggerMessage(3007, LogLevel.Warning, "the monitors have trimmed maps {From} to {To}; skipping those epochs")]
    public static partial void TrimmedMapsSkipped(this ILogger logger, Epoch from, Epoch to);

    [LoggerMessage(3008, LogLevel.Warning, "cannot fetch maps: {Reason}")]
    public static partial void MapFetchFailed(this ILogger logger, string reason);

    [LoggerMessage(
        3009,
        LogLevel.Warning,
        "the monitors' latest map is {Newest}, but this OSD has seen {Needed}; waiting for an up-to-date monitor. "
            + "If none exists, run 'cairn-mon promote' to continue from this OSD's map"
    )]
    public static partial void MonitorMapsOutdated(this ILogger logger, Epoch newest, Epoch needed);

    [LoggerMessage(
        3018,
        LogLevel.Error,
        "the monitors have lost their map history or belong to another cluster: {Reason}. "
            + "Waiting for a monitor with the correct history. "
            + "If none exists, run 'cairn-mon promote' to continue from this OSD's map"
    )]
    public static partial void MapHistoryDiverged(this ILogger logger, string reason);

    [LoggerMessage(3017, LogLevel.Warning, "{Reason}; restarting to reload the PGs")]
    public static partial void Restarting(this ILogger logger, string reason);

    [LoggerMessage(3014, LogLevel.Warning, "waiting for the monitors: {Reason}")]
    public static partial void WaitingForMonitors(this ILogger logger, string reason);

    [LoggerMessage(3010, LogLevel.Debug, "connection to {Peer} closed: {Reason}")]
    public static partial void PeerLinkClosed(this ILogger logger, OsdId peer, string reason);

    [LoggerMessage(3011, LogLevel.Debug, "cannot connect to {Peer}: {Reason}")]
    public static partial void PeerUnreachable(this ILogger logger, OsdId peer, string reason);

    [LoggerMessage(
        3012,
        LogLevel.Warning,
        "no heartbeat from {Peer}{Where} for {ElapsedMs} ms{Cause}; reporting it to the monitors"
    )]
    public static partial void PeerFailed(this ILogger logger, OsdId peer, string where, long elapsedMs, string cause);

    [LoggerMessage(3013, LogLevel.Warning, "received a malformed message from {Peer}: {Reason}")]
    public static partial void MalformedMessage(this ILogger logger, string peer, string reason);

    [LoggerMessage(3020, LogLevel.Warning, "cannot send a report to the monitors: {Reason}")]
    public static partial void ReportFailed(this ILogger logger, string reason);

    [LoggerMessage(3030, LogLevel.Warning, "the store is {Percent}% full; writes are rejected until space is freed")]
    public static partial void StoreFull(this ILogger logger, int percent);

    [LoggerMessage(3034, LogLevel.Warning, "{Problem}; it was rewritten from the other copy")]
    public static partial void MetadataRepaired(this ILogger logger, string problem);

    [LoggerMessage(
        3035,
        LogLevel.Warning,
        "{Problem}; the file system has no space to rewrite it, so free some and restart the OSD"
    )]
    public static partial void MetadataNotRepaired(this ILogger logger, string problem);

    [LoggerMessage(3031, LogLevel.Warning, "{Count} slow ops, oldest blocked for {OldestMs} ms; see 'cairn osd ops'")]
    public static partial void SlowOps(this ILogger logger, int count, long oldestMs);

    [LoggerMessage(3032, LogLevel.Information, "applied the central configuration: {Options}")]
    public static partial void OptionsApplied(this ILogger logger, string options);

    [LoggerMessage(3033, LogLevel.Warning, "ignoring the central configuration change: {Reason}")]
    public static partial void OptionsIgnored(this ILogger logger, string reason);

    [LoggerMessage(
        3071,
        LogLevel.Warning,
        "ignoring central configuration option {Name}: this release does not support it"
    )]
    public static partial void OptionUnknown(this ILogger logger, string name);

    public static void PgEvent(this ILogger logger, PgEvent entry)
    {
        LogLevel level = entry.Level switch
        {
            PgEventLevel.Error => LogLevel.Error,
            PgEventLevel.Warning => LogLevel.Warning,
            PgEventLevel.Info => LogLevel.Information,
            _ => LogLevel.Debug,
        };
        LogPgMessage(logger, level, entry.Text);
    }

    // The message has no PG parameter, because the text of an event already starts with the PG's ID.
    [LoggerMessage(EventId = 3040, Message = "{Text}")]
    private static partial void LogPgMessage(ILogger logger, LogLevel level, string text);

    [LoggerMessage(
        3070,
        LogLevel.Warning,
        "cannot export spans to the collector at {Collector} (osd_trace_endpoint); "
            + "dropping spans until it is available again"
    )]
    public static partial void SpanExportFailed(this ILogger logger, string collector);

    [LoggerMessage(3072, LogLevel.Warning, "cannot replace the disk key; retrying: {Reason}")]
    public static partial void KeyRotationFailed(this ILogger logger, string reason);

    [LoggerMessage(3073, LogLevel.Warning, "new SMART warnings will not be reported: {Problem}")]
    public static partial void SmartSummaryUnreadable(this ILogger logger, string problem);
}
