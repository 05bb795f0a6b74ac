using System.ComponentModel;
using System.Diagnostics;

namespace Cairn.Linux;

/// <summary>Runs the system's tools for devices and file systems.</summary>
public static class Tool
{
    /// <returns>The standard output.</returns>
    /// <exception cref="IOException">The tool failed.</exception>
    public static async Task<string> RunAsync(string[] command, CancellationToken token)
    {
        // Exit code 0 means success, so no failure counts as "not found" and the output is never null.
        string? output = await TryRunAsync(command, notFound: 0, token).ConfigureAwait(false);
        return output!;
    }

    /// <param name="notFound">The exit code with which the tool silently reports that it has found nothing.</param>
    /// <returns>The standard output, or null if nothing was found.</returns>
    /// <inheritdoc cref="RunAsync" path="/exception"/>
    public static Task<string?> TryRunAsync(string[] command, int notFound, CancellationToken token) =>
        TryRunAsync(command, input: default, (code, errors) => code == notFound && errors.Length == 0, token);

    /// <summary>Runs a tool that describes its failures in its standard output, and returns that output.</summary>
    /// <exception cref="IOException">The tool could not be started.</exception>
    public static async Task<string> RunIgnoringExitCodeAsync(string[] command, CancellationToken token)
    {
        using Process process = Start(command);
        (string output, _) = await FinishAsync(process, input: default, token).ConfigureAwait(false);
        return output;
    }

    /// <summary>Runs a tool to completion. Cancellation kills it and its descendants.</summary>
    /// <param name="input">The standard input. Unlike arguments, it is hidden from other users.</param>
    /// <param name="isExpected">
    /// Whether a failure with this exit code and error output is a result instead of an error.
    /// </param>
    /// <returns>The standard output, or null after an expected failure.</returns>
    /// <inheritdoc cref="RunAsync" path="/exception"/>
    internal static async Task<string?> TryRunAsync(
        string[] command,
        ReadOnlyMemory<byte> input,
        Func<int, string, bool> isExpected,
        CancellationToken token
    )
    {
        token.ThrowIfCancellationRequested();
        using Process process = Start(command);
        (string output, string errors) = await FinishAsync(process, input, token).ConfigureAwait(false);
        token.ThrowIfCancellationRequested();
        if (process.ExitCode == 0)
        {
            return output.Trim();
        }

        if (isExpected(process.ExitCode, errors))
        {
            return null;
        }

        string reason = errors.ReplaceLineEndings(" ").Trim();
        throw new IOException($"{command[0]} failed with exit code {process.ExitCode}: {reason}");
    }

    /// <summary>Waits for a tool to exit, and returns its standard output and error output.</summary>
    private static async Task<(string Output, string Errors)> FinishAsync(
        Process process,
        ReadOnlyMemory<byte> input,
        CancellationToken token
    )
    {
        try
        {
            (string Output, string Errors) texts = await CommunicateAsync(process, input, token).ConfigureAwait(false);
            await process.WaitForExitAsync(token).ConfigureAwait(false);
            return texts;
        }
        catch (OperationCanceledException)
        {
            // A tool such as runuser does its work in a child. A process that is blocked on a stalled device dies only
            // when the device responds, so this method does not wait for that.
            process.Kill(entireProcessTree: true);
            throw;
        }
    }

    /// <summary>Writes a tool's standard input, and reads its standard output and error output to their ends.</summary>
    private static async Task<(string Output, string Errors)> CommunicateAsync(
        Process process,
        ReadOnlyMemory<byte> input,
        CancellationToken token
    )
    {
        // Both outputs are read while the input is written, so that the tool cannot block on a full pipe.
        Task<string> readingOutput = process.StandardOutput.ReadToEndAsync(token);
        Task<string> readingErrors = process.StandardError.ReadToEndAsync(token);
        Task<string[]> reading = Task.WhenAll(readingOutput, readingErrors);

        // The write fails if the tool has already exited, and its own error then explains why.
        Stream standardInput = process.StandardInput.BaseStream;
        Task writing = standardInput.WriteAsync(input, token).AsTask();
        await writing.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        standardInput.Close();

        string[] texts = await reading.ConfigureAwait(false);
        return (Output: texts[0], Errors: texts[1]);
    }

    private static Process Start(string[] command)
    {
        try
        {
            ProcessStartInfo startInfo = new(command[0], command[1..])
            {
                RedirectStandardInput = true,
                RedirectStandardOutput = true,
                RedirectStandardError = true,
                Environment = { ["LC_ALL"] = "C" },
            };
            return Process.Start(startInfo)!;
        }
        catch (Win32Exception e)
        {
            throw new IOException($"cannot run {command[0]}: {e.Message}", e);
        }
    }
}
