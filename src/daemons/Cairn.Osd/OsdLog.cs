using Cairn.Maps;
using Cairn.Pg.Effects;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd;

/// <summary>What an OSD logs. Ids 3000 to 3999.</summary>
internal static partial class OsdLog
{
    [LoggerMessage(3001, LogLevel.Information, "osd.{Id} has {Pgs} pgs and map {Epoch}; data at {Data}, gRPC at {Admin}")]
    public static partial void Started(this ILogger logger, int id, int pgs, Epoch epoch, string data, string admin);

    [LoggerMessage(3002, LogLevel.Information, "up in {Epoch}")]
    public static partial void Booted(this ILogger logger, Epoch epoch);

    [LoggerMessage(3003, LogLevel.Warning, "map {Epoch} says that we are down; booting again")]
    public static partial void WronglyDown(this ILogger logger, Epoch epoch);

    [LoggerMessage(3004, LogLevel.Warning, "the monitors do not take our boot: {Reason}")]
    public static partial void BootRefused(this ILogger logger, string reason);

    [
        LoggerMessage(
            3015,
            LogLevel.Warning,
            "not booting: we hear the other OSDs, but none of them can connect to us at {Address}; "
            + "is a network down, is there a firewall, or is osd_addr missing from the configuration?"),
    ]
    public static partial void NotReached(this ILogger logger, string address);

    [LoggerMessage(3016, LogLevel.Information, "{Who} has told it to stop")]
    public static partial void ToldToStop(this ILogger logger, string who);

    [LoggerMessage(3005, LogLevel.Information, "stopping")]
    public static partial void Stopping(this ILogger logger);

    [LoggerMessage(3006, LogLevel.Critical, "stopping at once: {Reason}")]
    public static partial void Fatal(this ILogger logger, string reason, Exception? exception);

    [LoggerMessage(3007, LogLevel.Warning, "maps {From} to {To} are no longer kept by the monitors; the past in between is unknown")]
    public static partial void MapGap(this ILogger logger, Epoch from, Epoch to);

    [LoggerMessage(3008, LogLevel.Warning, "could not get maps: {Reason}")]
    public static partial void MapFetchFailed(this ILogger logger, string reason);

    [LoggerMessage(3009, LogLevel.Warning,
        "the monitors show map {Newest}, we have seen {Needed}: waiting for monitors that know it. "
        + "If those are lost, 'cairn-mon promote' has these go on from our map")]
    public static partial void MonitorsBehind(this ILogger logger, Epoch newest, Epoch needed);

    [LoggerMessage(3016, LogLevel.Error,
        "the monitors have lost their past, or are of another cluster: {Reason}. Waiting for the right ones. "
        + "If those are lost, 'cairn-mon promote' has these go on from our map")]
    public static partial void MonitorsForeign(this ILogger logger, string reason);

    [LoggerMessage(3017, LogLevel.Warning, "{Reason}: starting over, to load the PGs anew")]
    public static partial void StartsOver(this ILogger logger, string reason);

    [LoggerMessage(3014, LogLevel.Warning, "waiting for the monitors: {Reason}")]
    public static partial void WaitingForMonitors(this ILogger logger, string reason);

    [LoggerMessage(3010, LogLevel.Debug, "link to {Peer} closed: {Reason}")]
    public static partial void PeerLinkClosed(this ILogger logger, OsdId peer, string reason);

    [LoggerMessage(3011, LogLevel.Debug, "{Peer} can't be reached: {Reason}")]
    public static partial void PeerUnreachable(this ILogger logger, OsdId peer, string reason);

    [LoggerMessage(
        3012, LogLevel.Warning, "no heartbeat from {Peer}{Where} for {SilentMs} ms (process gone: {Gone}); telling the monitors")]
    public static partial void PeerFailed(this ILogger logger, OsdId peer, string where, long silentMs, bool gone);

    [LoggerMessage(3013, LogLevel.Warning, "a malformed message from {Peer}: {Reason}")]
    public static partial void MalformedMessage(this ILogger logger, string peer, string reason);

    [LoggerMessage(3020, LogLevel.Warning, "a report did not reach the monitors: {Reason}")]
    public static partial void ReportFailed(this ILogger logger, string reason);

    [LoggerMessage(3030, LogLevel.Warning, "the store is {Percent} % full: writes are refused until space is freed")]
    public static partial void StoreFull(this ILogger logger, int percent);

    [LoggerMessage(3031, LogLevel.Warning, "{Count} slow ops, the oldest for {OldestMs} ms: see `cairn osd ops`")]
    public static partial void SlowOps(this ILogger logger, int count, long oldestMs);

    [LoggerMessage(3032, LogLevel.Information, "goes by other options from now on: the monitors keep {Options}")]
    public static partial void OptionsTaken(this ILogger logger, string options);

    [LoggerMessage(3033, LogLevel.Warning, "the options that the monitors keep are left as they were: {Reason}")]
    public static partial void OptionsIgnored(this ILogger logger, string reason);

    [LoggerMessage(3071, LogLevel.Warning, "the central option {Name} is left out: this version does not know it")]
    public static partial void OptionUnknown(this ILogger logger, string name);

    public static void PgEvent(this ILogger logger, PgId pg, PgEvent note)
    {
        LogLevel level = note.Level switch
        {
            PgEventLevel.Error => LogLevel.Error,
            PgEventLevel.Warning => LogLevel.Warning,
            PgEventLevel.Info => LogLevel.Information,
            _ => LogLevel.Debug,
        };
        PgSays(logger, level, pg, note.Text);
    }

    [LoggerMessage(EventId = 3040, Message = "pg {Pg}: {Text}")]
    private static partial void PgSays(ILogger logger, LogLevel level, PgId pg, string text);

    [LoggerMessage(3070, LogLevel.Warning, "the collector at {Collector} (osd_trace_endpoint) takes no spans: they are lost until it does")]
    public static partial void SpansLost(this ILogger logger, string collector);
}
