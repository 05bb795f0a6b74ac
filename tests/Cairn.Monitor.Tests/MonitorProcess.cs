using System.Diagnostics;

namespace Cairn.Monitor.Tests;

/// <summary>
/// A real cairn-mon process. It runs the executable built by <c>scripts/build</c> if CAIRN_PROGRAMS names its
/// directory, as in <c>scripts/test</c>, and otherwise the one next to the tests.
/// </summary>
internal sealed class MonitorProcess : IDisposable
{
    private static readonly string Executable = FindExecutable();

    private readonly Process _process;
    private readonly Lock _gate = new();
    private readonly List<string> _errors = [];
    private TaskCompletionSource _lineLogged = new(TaskCreationOptions.RunContinuationsAsynchronously);

    private MonitorProcess(Process process)
    {
        _process = process;
        process.ErrorDataReceived += (_, line) =>
        {
            lock (_gate)
            {
                _errors.Add(line.Data ?? "");
                _lineLogged.SetResult();
                _lineLogged = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            }
        };
        process.OutputDataReceived += (_, _) => { };
        process.BeginErrorReadLine();
        process.BeginOutputReadLine();
    }

    public int Id => _process.Id;

    public string Errors
    {
        get
        {
            lock (_gate)
            {
                return string.Join('\n', _errors);
            }
        }
    }

    /// <summary>Waits until the process has logged a line that contains this text.</summary>
    public async Task WaitForLogAsync(string text)
    {
        while (true)
        {
            Task more;
            lock (_gate)
            {
                if (_errors.Exists(line => line.Contains(text, StringComparison.Ordinal)))
                {
                    return;
                }

                more = _lineLogged.Task;
            }

            await more;
        }
    }

    public static MonitorProcess Start(params string[] arguments) => StartAsUnit(notifySocket: null, arguments);

    /// <summary>Starts the process as systemd starts a unit of <c>Type=notify</c>.</summary>
    public static MonitorProcess StartAsUnit(string? notifySocket, params string[] arguments)
    {
        ProcessStartInfo start = new(Executable, arguments)
        {
            RedirectStandardError = true,
            RedirectStandardOutput = true,
            Environment = { ["NOTIFY_SOCKET"] = notifySocket },
        };
        return new MonitorProcess(Process.Start(start)!);
    }

    public void Kill()
    {
        _process.Kill();
        _process.WaitForExit();
    }

    /// <summary>Sends SIGTERM.</summary>
    public void Terminate() => Signal("TERM");

    /// <summary>Sends a signal, such as SIGSTOP or SIGCONT.</summary>
    public void Signal(string name)
    {
        using Process kill = Process.Start("kill", [$"-{name}", $"{_process.Id}"]);
        kill.WaitForExit();
    }

    public async Task<int> WaitForExitAsync(TimeSpan limit)
    {
        await _process.WaitForExitAsync().WaitAsync(limit);
        return _process.ExitCode;
    }

    public (TimeSpan Cpu, long RssBytes) GetResourceUsage()
    {
        _process.Refresh();
        return (_process.TotalProcessorTime, _process.WorkingSet64);
    }

    public void Dispose()
    {
        if (!_process.HasExited)
        {
            Kill();
        }

        _process.Dispose();
    }

    private static string FindExecutable()
    {
        string? built = Environment.GetEnvironmentVariable("CAIRN_PROGRAMS");
        string directory = string.IsNullOrEmpty(built) ? AppContext.BaseDirectory : built;
        return Path.Combine(directory, "cairn-mon");
    }
}
