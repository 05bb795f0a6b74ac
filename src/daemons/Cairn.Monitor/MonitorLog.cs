using Cairn.Common;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Wire;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor;

/// <summary>The monitor's log messages. Event IDs 2000-2099.</summary>
internal static partial class MonitorLog
{
    [LoggerMessage(
        2000,
        LogLevel.Information,
        "mon.{Name} of cluster {Fsid} is listening on {Address} ({Members} monitor(s), map epoch {Epoch})"
    )]
    public static partial void Started(
        ILogger logger,
        string name,
        Guid fsid,
        string address,
        int members,
        string epoch
    );

    [LoggerMessage(2001, LogLevel.Information, "leader is mon.{Leader}, term {Term}")]
    public static partial void LeaderElected(ILogger logger, string leader, long term);

    [LoggerMessage(
        2002,
        LogLevel.Warning,
        "no leader: a majority of the monitors are unreachable, or an election is in progress"
    )]
    public static partial void NoLeader(ILogger logger);

    [LoggerMessage(2003, LogLevel.Warning, "proposal of {Changes} change(s) failed: {Reason}")]
    public static partial void ProposalFailed(ILogger logger, int changes, string reason);

    [LoggerMessage(2004, LogLevel.Information, "{Event}")]
    public static partial void ClusterEvent(ILogger logger, string @event);

    [LoggerMessage(
        2005,
        LogLevel.Critical,
        "cannot apply a log entry; stopping to avoid diverging from the other monitors"
    )]
    public static partial void EntryApplyFailed(ILogger logger, Exception exception);

    [LoggerMessage(2006, LogLevel.Warning, "leader task failed and will be retried: {Reason}")]
    public static partial void LeaderTaskFailed(ILogger logger, string reason);

    [LoggerMessage(2007, LogLevel.Critical, "a background task failed; stopping")]
    public static partial void BackgroundTaskFailed(ILogger logger, Exception exception);

    [LoggerMessage(2008, LogLevel.Information, "stopping")]
    public static partial void Stopping(ILogger logger);

    [LoggerMessage(
        2009,
        LogLevel.Debug,
        "cannot notify followers of the commit; deferring the notification to the next heartbeat: {Reason}"
    )]
    public static partial void CommitNotificationFailed(ILogger logger, string reason);

    [LoggerMessage(2010, LogLevel.Error, "internal error while applying a change ({Kind}); the change was refused")]
    public static partial void ChangeApplyFailed(ILogger logger, Change.KindOneofCase kind, Exception exception);

    [LoggerMessage(
        2011,
        LogLevel.Warning,
        "no leader, and no response from {Unreachable}. A new monitor does not vote or stand for election "
            + "until all other monitors have "
            + "reported their state. If you are sure that the unreachable monitors have no newer state, "
            + "remove {MarkerPath} and restart this monitor"
    )]
    public static partial void WaitingForPeers(ILogger logger, string unreachable, string markerPath);

    [LoggerMessage(
        2012,
        LogLevel.Information,
        "mon.{Name} has caught up with the cluster and is now eligible for election"
    )]
    public static partial void CaughtUp(ILogger logger, string name);

    [LoggerMessage(
        2013,
        LogLevel.Information,
        "feature level {FeatureLevel} is now active; the monitors can no longer be downgraded to an older release"
    )]
    public static partial void FeatureLevelRaised(ILogger logger, uint featureLevel);

    [LoggerMessage(2014, LogLevel.Critical, "stopping: {Reason}")]
    public static partial void ExitingWithoutRestart(ILogger logger, string reason);

    [LoggerMessage(EventId = 2015, Message = "health check failed: {Summary} ({Code})")]
    public static partial void HealthCheckRaised(ILogger logger, LogLevel level, string code, string summary);

    [LoggerMessage(
        2016,
        LogLevel.Information,
        "health check cleared: {Code} (was: {Summary}, since {Since:yyyy-MM-dd HH:mm:ss}Z)"
    )]
    public static partial void HealthCheckCleared(ILogger logger, string code, string summary, DateTimeOffset since);

    [LoggerMessage(2017, LogLevel.Information, "{Caller} ran {Command}: {Result}")]
    public static partial void CommandCompleted(
        ILogger logger,
        Service.RpcCaller caller,
        Command.ActionOneofCase command,
        string result
    );

    [LoggerMessage(2018, LogLevel.Error, "refusing changes: {Reason}")]
    public static partial void MapHistoryLost(ILogger logger, string reason);

    [LoggerMessage(2019, LogLevel.Error, "waiting for a map: {Advice}")]
    public static partial void WaitingForMap(ILogger logger, string advice);

    [LoggerMessage(2020, LogLevel.Warning, "ignoring the central configuration change: {Reason}")]
    public static partial void CentralOptionsIgnored(ILogger logger, string reason);

    [LoggerMessage(
        2071,
        LogLevel.Warning,
        "ignoring central configuration option {Name}: this release does not support it"
    )]
    public static partial void CentralOptionUnknown(ILogger logger, string name);

    [LoggerMessage(
        2021,
        LogLevel.Information,
        "balancer: moving {Moves} replica(s); the maximum deviation drops from {Before:F1} to {After:F1} PGs"
    )]
    public static partial void BalancerPlanApplied(ILogger logger, int moves, double before, double after);

    [LoggerMessage(2070, LogLevel.Information, "autoscaler: {Outcome} ({Reason})")]
    public static partial void AutoscalerStepProposed(ILogger logger, string outcome, string reason);

    [LoggerMessage(2030, LogLevel.Information, "monitor map version {Version}: members {Names}")]
    public static partial void MembershipChanged(ILogger logger, string names, uint version);

    [LoggerMessage(
        2031,
        LogLevel.Warning,
        "cannot resolve the address of {Names}; treating the monitor(s) as down and retrying"
    )]
    public static partial void MembersUnresolved(ILogger logger, string names);

    [LoggerMessage(2032, LogLevel.Warning, "{Warning}")]
    public static partial void MembershipWarning(ILogger logger, string warning);

    [LoggerMessage(
        2034,
        LogLevel.Error,
        "the Raft logs have diverged: the leader mon.{Leader} is missing entries that this monitor "
            + "acknowledged. {Advice}"
    )]
    public static partial void RaftLogDiverged(ILogger logger, string leader, string advice);

    [LoggerMessage(
        2035,
        LogLevel.Warning,
        "resetting this monitor because the OSDs' maps match the history of the leader, mon.{Leader}; "
            + "the old state was moved to {BackupPath}. Keep it if the other hosts were restored from "
            + "snapshots or backups, "
            + "because it then contains changes that they have lost"
    )]
    public static partial void StateReset(ILogger logger, string leader, string backupPath);

    [LoggerMessage(
        2036,
        LogLevel.Information,
        "removed what the writer of '{Intent}' had left unfinished in pool '{Pool}'"
    )]
    public static partial void StripesRemoved(ILogger logger, string intent, string pool);

    [LoggerMessage(
        2037,
        LogLevel.Warning,
        "cannot remove abandoned stripe units from {Place}; trying again later: {Error}"
    )]
    public static partial void StripeCleanupFailed(ILogger logger, string place, string error);

    [LoggerMessage(
        2033,
        LogLevel.Information,
        "fetched the cluster state at entry {Index} from mon.{Leader}; waiting to join the quorum"
    )]
    public static partial void StateFetched(ILogger logger, string leader, long index);

    [LoggerMessage(2080, LogLevel.Information, "worker for operation {Operation}: {Line}")]
    public static partial void WorkerOutput(ILogger logger, ulong operation, string line);

    [LoggerMessage(2081, LogLevel.Warning, "operation {Operation}: {Reason}")]
    public static partial void WorkerFailed(ILogger logger, ulong operation, string reason);
}
