using System.Collections.Concurrent;
using System.Diagnostics;

namespace Cairn.Cluster.Tests.Harness;

/// <summary>The output and exit code of a process.</summary>
public sealed record ProcessResult(int ExitCode, string Output, string Error)
{
    /// <summary>Fails the test unless the process succeeded.</summary>
    public ProcessResult EnsureSuccess()
    {
        Assert.True(ExitCode == 0, $"exit code {ExitCode}\n{Output}\n{Error}");
        return this;
    }
}

/// <summary>
/// Runs <c>cairn</c>, <c>cairn-mon</c> and <c>cairn-osd</c>. Uses the executables from <c>scripts/build</c> if
/// CAIRN_PROGRAMS names their directory, as in <c>scripts/test</c>, and otherwise those next to the tests.
/// </summary>
public static class CairnExecutable
{
    private static readonly string BinDirectory = FindBinDirectory();

    public static string GetPath(string executable) => Path.Combine(BinDirectory, executable);

    /// <summary>
    /// Fails the test if the process prints nothing for <see cref="Hang.Limit"/>. Its total time is not bounded,
    /// because a script with dozens of steps takes arbitrarily long on a slow machine.
    /// </summary>
    public static async Task<ProcessResult> RunAsync(
        string executable,
        IEnumerable<string> arguments,
        IReadOnlyDictionary<string, string>? environment = null
    )
    {
        var start = new ProcessStartInfo(GetPath(executable), arguments)
        {
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            RedirectStandardInput = true,
        };
        foreach ((string name, string value) in environment ?? new Dictionary<string, string>())
        {
            start.Environment[name] = value;
        }

        using Process process = Process.Start(start)!;
        process.StandardInput.Close();
        using var timeout = new CancellationTokenSource(Hang.Limit);
        ConcurrentQueue<string> output = [];
        ConcurrentQueue<string> error = [];
        Task reading = Task.WhenAll(
            CollectAsync(process.StandardOutput, output, timeout),
            CollectAsync(process.StandardError, error, timeout)
        );
        try
        {
            await process.WaitForExitAsync(timeout.Token);
        }
        catch (OperationCanceledException)
        {
            process.Kill(entireProcessTree: true);

            // This does not wait for the end of the stream, because a daemon that the process started may keep the pipe
            // open.
            IEnumerable<string> lastErrors = string.Concat(error).TrimEnd().Split('\n').TakeLast(5);
            Assert.Fail(
                $"no output for {Hang.Limit}: {executable} {string.Join(' ', arguments)}\n"
                    + string.Join('\n', lastErrors)
            );
        }

        await reading;
        return new ProcessResult(process.ExitCode, string.Concat(output), string.Concat(error));
    }

    private static string FindBinDirectory()
    {
        string? built = Environment.GetEnvironmentVariable("CAIRN_PROGRAMS");
        return string.IsNullOrEmpty(built) ? AppContext.BaseDirectory : built;
    }

    /// <summary>Reads a stream to its end, and restarts the timeout whenever there is output.</summary>
    private static async Task CollectAsync(
        StreamReader reader,
        ConcurrentQueue<string> text,
        CancellationTokenSource timeout
    )
    {
        char[] buffer = new char[4096];
        while (true)
        {
            int count = await reader.ReadAsync(buffer);
            if (count == 0)
            {
                return;
            }

            text.Enqueue(new string(buffer, 0, count));
            timeout.CancelAfter(Hang.Limit);
        }
    }
}
