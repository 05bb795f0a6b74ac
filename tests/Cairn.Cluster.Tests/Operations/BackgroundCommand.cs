using System.Collections.Concurrent;
using System.Diagnostics;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Operations;

/// <summary>A command that runs while the test continues. Disposal kills it.</summary>
internal sealed class BackgroundCommand : IDisposable
{
    private readonly ConcurrentQueue<string?> _lines = [];
    private readonly Process _process;

    /// <param name="commandLine">The program and its arguments, separated by spaces.</param>
    public BackgroundCommand(
        TestCluster cluster,
        string commandLine,
        IReadOnlyDictionary<string, string>? variables = null
    )
    {
        string[] words = commandLine.Split(' ');
        ProcessStartInfo start = new(CairnExecutable.GetPath(words[0]), [.. words[1..], "--conf", cluster.ConfPath])
        {
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        start.Environment["XDG_STATE_HOME"] = cluster.StateHome;
        foreach ((string name, string value) in variables ?? new Dictionary<string, string>())
        {
            start.Environment[name] = value;
        }

        _process = Process.Start(start)!;
        _process.OutputDataReceived += (_, line) => _lines.Enqueue(line.Data);
        _process.ErrorDataReceived += (_, line) => _lines.Enqueue(line.Data);
        _process.BeginOutputReadLine();
        _process.BeginErrorReadLine();
    }

    public int Id => _process.Id;

    public bool HasFailed => _process.HasExited && _process.ExitCode != 0;

    /// <summary>What it has printed so far, on both streams.</summary>
    public string Output => string.Join('\n', _lines.OfType<string>());

    public static async Task SignalAsync(int process, string signal)
    {
        ProcessResult kill = await CairnExecutable.RunAsync("/bin/sh", ["-c", $"kill -{signal} {process}"]);
        kill.EnsureSuccess();
    }

    public Task WaitForOutputAsync(string text) =>
        Hang.UntilAsync(() => Task.FromResult(Output), output => output.Contains(text, StringComparison.Ordinal), text);

    public async Task<int> WaitForExitAsync()
    {
        await _process.WaitForExitAsync().WaitAsync(Hang.Limit);
        return _process.ExitCode;
    }

    public void Kill() => _process.Kill();

    public void Dispose()
    {
        _process.Kill();
        _process.Dispose();
    }
}
