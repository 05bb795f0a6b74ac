using System.Runtime.CompilerServices;
using DotNext.Net.Cluster.Consensus.Raft;

namespace Cairn.Monitor.Raft;

/// <summary>
/// Stretches the election timeout while an election is slow, and restores it once there is a leader. With a fixed
/// timeout, monitors that need longer to save and return their votes would start new elections forever.
/// </summary>
/// <remarks>
/// DotNext has no public way to change the timeout, so this class sets its fields. The timeout has no bearing on
/// safety, because reads do not rely on leases. DotNext's transition lock is held whenever the timeout changes.
/// </remarks>
internal sealed class ElectionPacer(
    RaftCluster cluster,
    RaftTransport transport,
    RaftSettings settings,
    TimeProvider time
)
{
    /// <summary>With the default settings, the longest timeout is below 40 seconds.</summary>
    private const int MaxStretch = 64;

    /// <summary>The candidate saves its term, each voter its term and its vote, and the winner its first entry.</summary>
    private const int SyncsPerElection = 4;

    private readonly ElectionTimeout _normalRange = Fields<RaftClusterMember>.Range(cluster);
    private int _stretch = 1;
    private volatile bool _areRequestsSlow;
    private long _lastTerm;

    /// <summary>The number of terms in which this monitor has stood or voted since it last knew a leader.</summary>
    private int _elections;

    /// <summary>
    /// Returns the factor for the election timeout. It allows for the speed of this monitor's disk, and doubles with
    /// each failed election, whose cause may be elsewhere. It is 1 for a first election with a normal disk.
    /// </summary>
    public static int GetStretch(int failedElections, TimeSpan syncTime, int electionTimeoutMs)
    {
        double forDisk = Math.Ceiling(SyncsPerElection * syncTime.TotalMilliseconds / electionTimeoutMs);
        double stretch = Math.Max(forDisk, 1) * Math.Pow(2, failedElections);
        return (int)Math.Min(stretch, MaxStretch);
    }

    /// <summary>Saves this monitor's term or vote, and gives the election to which that belongs time to finish.</summary>
    public async ValueTask RunElectionWriteAsync(Func<ValueTask> write)
    {
        long startedAt = time.GetTimestamp();
        await write();
        TimeSpan syncTime = time.GetElapsedTime(startedAt);

        // A monitor that still knows a leader has only learned of a newer term from it.
        if (cluster.Leader is not null)
        {
            return;
        }

        long term = cluster.AuditTrail.Term;
        if (term != _lastTerm)
        {
            _lastTerm = term;
            _elections++;
        }

        int stretch = GetStretch(failedElections: Math.Max(_elections - 1, 0), syncTime, settings.ElectionTimeoutMs);
        if (stretch > _stretch)
        {
            SetStretch(stretch);
            SetSlowRequests(true);
            _ = RestartFollowerTimerAsync();
        }
    }

    public void OnLeaderElected(RaftClusterMember leader)
    {
        _elections = 0;
        SetSlowRequests(_stretch > 1 && !leader.IsRemote);
        if (_stretch == 1)
        {
            return;
        }

        // A new leader derives its heartbeat interval from the timeout after this call.
        SetStretch(1);
        if (leader.IsRemote)
        {
            _ = RestartFollowerTimerAsync();
        }
    }

    /// <summary>Sets the timeout of the requests to a member, which DotNext has created with the longer one.</summary>
    public void ApplyRequestTimeout(RaftClusterMember member) =>
        RequestTimeout(member) = _areRequestsSlow ? settings.SlowRequestTimeout : settings.RequestTimeout;

    private void SetSlowRequests(bool areSlow)
    {
        _areRequestsSlow = areSlow;
        foreach (RaftClusterMember member in cluster.Members)
        {
            ApplyRequestTimeout(member);
        }
    }

    private void SetStretch(int stretch)
    {
        _stretch = stretch;
        ElectionTimeout range = new()
        {
            LowerValue = stretch * _normalRange.LowerValue,
            UpperValue = stretch * _normalRange.UpperValue,
        };
        Fields<RaftClusterMember>.Range(cluster) = range;
        Volatile.Write(ref Fields<RaftClusterMember>.CurrentMs(cluster), range.RandomTimeout(Random.Shared));
        transport.UnclaimedLifetime = stretch * settings.UnclaimedConnectionLifetime;
    }

    /// <summary>
    /// A follower keeps the timeout that it started with, so it is replaced by way of the standby state. DotNext skips
    /// that if the monitor is already on standby, or if its state changes before the transition lock is free.
    /// </summary>
    private async Task RestartFollowerTimerAsync()
    {
        try
        {
            bool isOnStandby = await cluster.EnableStandbyModeAsync();
            if (isOnStandby)
            {
                await cluster.RevertToNormalModeAsync();
            }
        }
        catch (Exception e) when (e is OperationCanceledException or ObjectDisposedException)
        {
            // This monitor is stopping.
        }
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "requestTimeout")]
    private static extern ref TimeSpan RequestTimeout(RaftClusterMember member);

    private static class Fields<TMember>
        where TMember : class, IRaftClusterMember, IDisposable
    {
        /// <summary>The range from which DotNext draws a new timeout after a lost election.</summary>
        [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "electionTimeoutProvider")]
        public static extern ref ElectionTimeout Range(RaftCluster<TMember> cluster);

        [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "electionTimeout")]
        public static extern ref int CurrentMs(RaftCluster<TMember> cluster);
    }
}
