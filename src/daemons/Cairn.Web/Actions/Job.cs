using Cairn.Transfer;
using Cairn.Web.Api;

namespace Cairn.Web.Actions;

/// <param name="Token">Canceled if the user's rights are revoked.</param>
internal sealed record JobContext(TransferCounter Progress, CancellationToken Token);

/// <param name="Message">The result, or empty while it is running.</param>
/// <param name="Bytes">The data that it has processed.</param>
internal sealed record JobInfo(
    string Command,
    DateTimeOffset Started,
    bool IsRunning,
    bool HasFailed,
    string Message,
    long Bytes
);

/// <summary>
/// An action that the console runs. If the console stops, that has the same effect as killing the equivalent command.
/// </summary>
internal sealed class Job
{
    private readonly string _command;
    private readonly DateTimeOffset _started;
    private readonly Func<bool> _isAdmitted;
    private readonly CancellationTokenSource _revoked = new();
    private readonly TransferCounter _progress = new();

    public Job(string command, DateTimeOffset started, Func<bool> isAdmitted, Func<JobContext, Task<string>> run)
    {
        _command = command;
        _started = started;
        _isAdmitted = isAdmitted;
        Result = run(new JobContext(_progress, _revoked.Token));
    }

    public Task<string> Result { get; }

    /// <summary>
    /// Once set, the job is hidden, because a later session may belong to another person with the same client name.
    /// </summary>
    public bool IsRevoked => _revoked.IsCancellationRequested;

    /// <summary>Cancels the job if its user no longer has the rights with which the session began.</summary>
    public void CancelIfRevoked()
    {
        if (!IsRevoked && !_isAdmitted())
        {
            _ = _revoked.CancelAsync();
        }
    }

    public JobInfo Describe()
    {
        // The status is read once, because the job can end at any time.
        TaskStatus status = Result.Status;
        bool hasFailed = status is TaskStatus.Faulted or TaskStatus.Canceled;
        bool isRunning = !hasFailed && status != TaskStatus.RanToCompletion;
        string message = status switch
        {
            TaskStatus.RanToCompletion => Result.Result,
            TaskStatus.Faulted => ApiHandler.Explain(Result.Exception!.InnerException!).Message,
            TaskStatus.Canceled => "it was interrupted; repeat it",
            _ => "",
        };
        return new JobInfo($"cairn {_command}", _started, isRunning, hasFailed, message, _progress.Bytes);
    }
}
