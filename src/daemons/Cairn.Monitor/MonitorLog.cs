using Cairn.Common;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Wire;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor;

/// <summary>What a monitor logs. Events 2000-2099.</summary>
internal static partial class MonitorLog
{
    [LoggerMessage(2000, LogLevel.Information, "mon.{Name} of cluster {Fsid} serves at {Address}, {Members} monitors, map {Epoch}")]
    public static partial void Started(ILogger logger, string name, Guid fsid, string address, int members, string epoch);

    [LoggerMessage(2001, LogLevel.Information, "leader is mon.{Leader}, term {Term}")]
    public static partial void LeaderIs(ILogger logger, string leader, long term);

    [LoggerMessage(2002, LogLevel.Warning, "no leader: fewer than half of the monitors are in reach, or an election is under way")]
    public static partial void NoLeader(ILogger logger);

    [LoggerMessage(2003, LogLevel.Warning, "a proposal of {Changes} changes failed: {Reason}")]
    public static partial void ProposalFailed(ILogger logger, int changes, string reason);

    [LoggerMessage(2004, LogLevel.Information, "{Event}")]
    public static partial void ClusterEvent(ILogger logger, string @event);

    [LoggerMessage(2005, LogLevel.Critical,
        "a log entry can't be applied: stopping, since going on would part this monitor from its peers")]
    public static partial void EntryBroken(ILogger logger, Exception exception);

    [LoggerMessage(2006, LogLevel.Warning, "the leader's round failed and is tried again: {Reason}")]
    public static partial void DutyFailed(ILogger logger, string reason);

    [LoggerMessage(2007, LogLevel.Critical, "the monitor's own work ended: stopping")]
    public static partial void LoopBroken(ILogger logger, Exception exception);

    [LoggerMessage(2008, LogLevel.Information, "stopping")]
    public static partial void Stopping(ILogger logger);

    [LoggerMessage(2009, LogLevel.Debug, "followers hear of the commit with the next heartbeat: {Reason}")]
    public static partial void FollowersNotTold(ILogger logger, string reason);

    [LoggerMessage(2010, LogLevel.Error, "a change ({Kind}) can't be applied, and is refused: a bug")]
    public static partial void ChangeBroken(ILogger logger, Change.KindOneofCase kind, Exception exception);

    [LoggerMessage(2011, LogLevel.Warning,
        "there is no leader, and no answer from {Silent}: a new monitor neither leads nor votes before all have said what they know "
        + "of the cluster. If they surely know nothing that the others don't, remove {Mark} and start it again")]
    public static partial void MayExist(ILogger logger, string silent, string mark);

    [LoggerMessage(2012, LogLevel.Information, "mon.{Name} is new no longer: it knows what the cluster knows, and may lead")]
    public static partial void Settled(ILogger logger, string name);

    [LoggerMessage(2013, LogLevel.Information,
        "all monitors understand the log's rules {Rules}, which hold from now on: none of them can go back to an older program")]
    public static partial void RulesRaised(ILogger logger, uint rules);

    [LoggerMessage(2014, LogLevel.Critical, "stopping: {Reason}")]
    public static partial void Ended(ILogger logger, string reason);

    [LoggerMessage(EventId = 2015, Message = "health: {Code}: {Summary}")]
    public static partial void HealthBegins(ILogger logger, LogLevel level, string code, string summary);

    [LoggerMessage(2016, LogLevel.Information, "health: {Code} is over; it was: {Summary}, since {Since:yyyy-MM-dd HH:mm:ss}Z")]
    public static partial void HealthEnds(ILogger logger, string code, string summary, DateTimeOffset since);

    [LoggerMessage(2017, LogLevel.Information, "{Caller} had {Command} done: {Result}")]
    public static partial void Commanded(ILogger logger, EntityName caller, Command.ActionOneofCase command, string result);

    [LoggerMessage(2018, LogLevel.Error, "no change is made: {Reason}")]
    public static partial void PastLost(ILogger logger, string reason);

    [LoggerMessage(2019, LogLevel.Error, "waiting: {Advice}")]
    public static partial void MapLost(ILogger logger, string advice);

    [LoggerMessage(2020, LogLevel.Warning, "the central options are left as they were: {Reason}")]
    public static partial void CentralOptionsIgnored(ILogger logger, string reason);

    [LoggerMessage(2071, LogLevel.Warning, "the central option {Name} is left out: this version does not know it")]
    public static partial void CentralOptionUnknown(ILogger logger, string name);

    [LoggerMessage(2021, LogLevel.Information,
        "balancer: {Moves} replicas move; furthest from its fair share an OSD was {Before:F1} PGs, and will be {After:F1}")]
    public static partial void Balanced(ILogger logger, int moves, double before, double after);

    [LoggerMessage(2070, LogLevel.Information, "autoscaler: {Outcome} ({Reason})")]
    public static partial void Autoscaled(ILogger logger, string outcome, string reason);

    [LoggerMessage(2030, LogLevel.Information, "the monitors are {Names} (version {Version})")]
    public static partial void MembersAre(ILogger logger, string names, uint version);

    [LoggerMessage(2031, LogLevel.Warning, "no address is known for the host of {Names}: it counts as down, and is looked up again")]
    public static partial void MembersNotFound(ILogger logger, string names);

    [LoggerMessage(2032, LogLevel.Warning, "{What}")]
    public static partial void Outside(ILogger logger, string what);

    [LoggerMessage(2034, LogLevel.Error,
        "mon.{Leader} leads, and lacks what was acknowledged here: one of us goes by another history than the cluster. {What}")]
    public static partial void Refuted(ILogger logger, string leader, string what);

    [LoggerMessage(2035, LogLevel.Warning,
        "the OSDs know the history of mon.{Leader}, which leads, and not this monitor's: it begins anew. "
        + "What it knew is in {Old}, and can go")]
    public static partial void BeginsAnew(ILogger logger, string leader, string old);

    [LoggerMessage(2033, LogLevel.Information, "has from mon.{Leader} what the cluster knew at entry {Index}, and waits to be let in")]
    public static partial void Fetched(ILogger logger, string leader, long index);
}
