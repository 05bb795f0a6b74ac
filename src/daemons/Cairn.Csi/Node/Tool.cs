using System.ComponentModel;
using System.Diagnostics;

namespace Cairn.Csi.Node;

/// <summary>Runs the system's tools for devices and file systems.</summary>
internal static class Tool
{
    /// <returns>The standard output.</returns>
    /// <exception cref="IOException">The tool failed.</exception>
    public static async Task<string> RunAsync(string[] command, CancellationToken token) => (await TryRunAsync(command, 0, token))!;

    /// <param name="notFound">The exit code with which the tool silently reports that it has found nothing.</param>
    /// <returns>The standard output, or null if nothing was found.</returns>
    /// <inheritdoc cref="RunAsync" path="/exception"/>
    public static async Task<string?> TryRunAsync(string[] command, int notFound, CancellationToken token)
    {
        token.ThrowIfCancellationRequested();
        using Process process = Start(command);

        // A process that waits for a stalled device dies only when the device responds, so nothing waits for its exit after the kill.
        using CancellationTokenRegistration kill = token.Register(process.Kill);
        process.StandardInput.Close();
        string[] output = await Task.WhenAll(process.StandardOutput.ReadToEndAsync(token), process.StandardError.ReadToEndAsync(token));
        await process.WaitForExitAsync(token);
        token.ThrowIfCancellationRequested();
        return process.ExitCode == 0 ? output[0].Trim()
            : process.ExitCode == notFound && output[1].Length == 0 ? null
            : throw new IOException($"{command[0]} failed with exit code {process.ExitCode}: {output[1].ReplaceLineEndings(" ").Trim()}");
    }

    private static Process Start(string[] command)
    {
        try
        {
            return Process.Start(new ProcessStartInfo(command[0], command[1..])
            {
                RedirectStandardInput = true, RedirectStandardOutput = true, RedirectStandardError = true,
                Environment = { ["LC_ALL"] = "C" },
            })!;
        }
        catch (Win32Exception e)
        {
            throw new IOException($"cannot run {command[0]}: {e.Message}", e);
        }
    }
}
