using Cairn.Admin.Files;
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
        (_command, _started, _isAdmitted) = (command, started, isAdmitted);
        Result = run(new(_progress, _revoked.Token));
    }

    public Task<string> Result { get; }

    /// <summary>
    /// Once set, the job is hidden, because a later session may belong to another person with the same client name.
    /// </summary>
    public bool IsRevoked => _revoked.IsCancellationRequested;

    public void CancelIfRevoked() => _ = !IsRevoked && !_isAdmitted() ? _revoked.CancelAsync() : null;

    public JobInfo Describe()
    {
        (bool isRunning, bool hasFailed, string message) = Result.Status switch
        {
            TaskStatus.RanToCompletion => (false, false, Result.Result),
            TaskStatus.Faulted => (false, true, ApiHandler.Explain(Result.Exception!.InnerException!).Message),
            TaskStatus.Canceled => (false, true, "it was interrupted; repeat it"),
            _ => (true, false, ""),
        };
        return new($"cairn {_command}", _started, isRunning, hasFailed, message, _progress.Bytes);
    }
}
