using Cairn.Web.Actions;

namespace Cairn.Web.Login;

/// <summary>
/// What the sessions of one user share: the connection that acts for the user, and the actions that are running.
/// </summary>
internal sealed class UserAccount(CairnAdmin admin, TimeProvider time) : IAsyncDisposable
{
    private const int MaxCalls = 48;
    private const int MaxRunningJobs = 8;
    private const int MaxJobs = 100;

    private readonly Lock _lock = new();
    private readonly List<Job> _jobs = [];
    private int _callsInProgress;
    private bool _isClosed;

    /// <summary>
    /// Runs a call as the user. Calls in progress are counted, which limits their number and keeps the connection open
    /// until they have ended.
    /// </summary>
    public async Task<T> UseAsync<T>(Func<CairnAdmin, Task<T>> call)
    {
        lock (_lock)
        {
            if (_callsInProgress >= MaxCalls || _isClosed)
            {
                throw new AdminException(
                    ErrorCode.Unavailable,
                    "too many of your requests are waiting for the cluster"
                );
            }

            _callsInProgress++;
        }

        try
        {
            return await call(admin);
        }
        finally
        {
            lock (_lock)
            {
                _callsInProgress--;
            }
        }
    }

    /// <summary>Starts a job as the user. A long one is refused if too many jobs are running.</summary>
    public Job StartJob(Session session, string command, bool isLong, Func<CairnAdmin, JobContext, Task<string>> run)
    {
        lock (_lock)
        {
            if (isLong && _jobs.Count(static job => !job.Result.IsCompleted) >= MaxRunningJobs)
            {
                throw new AdminException(
                    ErrorCode.LimitExceeded,
                    $"you are already running {MaxRunningJobs} actions; wait for one to end"
                );
            }

            MakeRoomForJob();

            // The job uses IsAdmitted to check that the user still has the rights with which the session began.
            Job started = new(command, time.GetUtcNow(), session.IsAdmitted, RunAsUserAsync);
            _jobs.Add(started);
            return started;
        }

        // A job starts as soon as it is created, so it moves to the thread pool in order not to run under the lock.
        Task<string> RunAsUserAsync(JobContext context) => Task.Run(() => UseAsync(user => run(user, context)));
    }

    /// <summary>
    /// Removes the oldest completed job if the list of jobs is full. Completed jobs are otherwise kept for the user to
    /// look at. The caller holds the lock.
    /// </summary>
    private void MakeRoomForJob()
    {
        if (_jobs.Count >= MaxJobs)
        {
            Job oldestCompleted = _jobs.First(static job => job.Result.IsCompleted);
            _jobs.Remove(oldestCompleted);
        }
    }

    public void Forget(Job job)
    {
        lock (_lock)
        {
            _jobs.Remove(job);
        }
    }

    /// <summary>
    /// The list has only the first line of a result. The others, such as a secret key, are for the request that waited.
    /// </summary>
    public IReadOnlyList<JobInfo> ListJobs()
    {
        List<JobInfo> listed = [];
        foreach (Job job in GetJobs())
        {
            if (job.IsRevoked)
            {
                continue;
            }

            JobInfo info = job.Describe();
            string firstLine = info.Message.Split('\n')[0];
            listed.Add(info with { Message = firstLine });
        }

        return listed;
    }

    public void CancelRevokedJobs()
    {
        foreach (Job job in GetJobs())
        {
            job.CancelIfRevoked();
        }
    }

    /// <summary>Refuses further calls and returns true, unless a call or a job is in progress.</summary>
    public bool TryClose()
    {
        lock (_lock)
        {
            _isClosed = _callsInProgress == 0 && _jobs.TrueForAll(static job => job.Result.IsCompleted);
            return _isClosed;
        }
    }

    public ValueTask DisposeAsync() => admin.DisposeAsync();

    private Job[] GetJobs()
    {
        lock (_lock)
        {
            return [.. _jobs];
        }
    }
}
