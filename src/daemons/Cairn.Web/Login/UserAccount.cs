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
    private int _calls;
    private bool _isClosed;

    /// <summary>Runs a call as the user. The connection stays open until it has ended.</summary>
    public async Task<T> UseAsync<T>(Func<CairnAdmin, Task<T>> call)
    {
        lock (_lock)
        {
            _calls +=
                _calls < MaxCalls && !_isClosed
                    ? 1
                    : throw new AdminException(
                        ErrorCode.Unavailable,
                        "too many of your requests are waiting for the cluster"
                    );
        }

        try
        {
            return await call(admin);
        }
        finally
        {
            lock (_lock)
            {
                _calls--;
            }
        }
    }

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

            _ = _jobs.Count >= MaxJobs && _jobs.Remove(_jobs.First(static job => job.Result.IsCompleted));
            _jobs.Add(
                new(command, time.GetUtcNow(), session.IsAdmitted, context =>
                    Task.Run(() => UseAsync(user => run(user, context)))
                )
            );
            return _jobs[^1];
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
    public IReadOnlyList<JobInfo> ListJobs() =>
        [
            .. GetJobs()
                .Where(static job => !job.IsRevoked)
                .Select(static job => job.Describe())
                .Select(static job => job with { Message = job.Message.Split('\n')[0] }),
        ];

    public void CancelRevokedJobs() => Array.ForEach(GetJobs(), static job => job.CancelIfRevoked());

    /// <summary>Refuses further calls, unless one is in progress.</summary>
    public bool TryClose()
    {
        lock (_lock)
        {
            return _isClosed = _calls == 0 && _jobs.TrueForAll(static job => job.Result.IsCompleted);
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
