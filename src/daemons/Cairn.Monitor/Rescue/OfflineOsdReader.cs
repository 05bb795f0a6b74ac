using System.ComponentModel;
using System.Diagnostics;
using Cairn.Common;
using Cairn.Security;

namespace Cairn.Monitor.Rescue;

/// <summary>
/// Reads the store of a stopped OSD by running <c>cairn-osd</c>, which is the only executable that can read it.
/// </summary>
internal static class OfflineOsdReader
{
    /// <returns>The output of <c>store get-osdmap</c>, or its error message if it failed.</returns>
    public static Task<(byte[] Maps, string Errors)> ReadMapsAsync(
        string osd,
        string directory,
        string configPath,
        CancellationToken cancellationToken
    )
    {
        string executable = FindExecutable();
        string id = EntityName.Parse(osd).Id;
        string[] command = [executable, "store", "get-osdmap", "--id", id, "--conf", configPath, "-"];
        ProcessStartInfo start = DaemonFileOwnership.CreateStartInfoAsOwner(directory, command);
        return RunAsync(start, input: "", cancellationToken);
    }

    /// <returns>The error message, or an empty string if the OSD's devices are unlocked.</returns>
    public static async Task<string> UnlockAsync(
        string osd,
        RecoveryKey key,
        string configPath,
        CancellationToken cancellationToken
    )
    {
        string id = EntityName.Parse(osd).Id;
        string[] arguments = ["unlock", "--id", id, "--conf", configPath, "--recovery-key", "-", "--offline"];
        ProcessStartInfo start = new(FindExecutable(), arguments);
        (_, string errors) = await RunAsync(start, input: key.ToPem(), cancellationToken);
        return errors;
    }

    /// <summary>Prefers the executable that is installed next to this one, and otherwise relies on the PATH.</summary>
    private static string FindExecutable()
    {
        string sibling = Path.Combine(AppContext.BaseDirectory, "cairn-osd");
        return File.Exists(sibling) ? sibling : "cairn-osd";
    }

    /// <summary>Runs a process to completion, and passes it the input on its standard input.</summary>
    /// <returns>The standard output, and the standard error if the process failed.</returns>
    private static async Task<(byte[] Output, string Errors)> RunAsync(
        ProcessStartInfo start,
        string input,
        CancellationToken cancellationToken
    )
    {
        start.RedirectStandardInput = true;
        start.RedirectStandardOutput = true;
        start.RedirectStandardError = true;
        try
        {
            using Process process = Process.Start(start)
                ?? throw new InvalidOperationException($"cannot start {start.FileName}");
            await process.StandardInput.WriteAsync(input);
            process.StandardInput.Close();

            // Both outputs are read concurrently, so that the process cannot block on a full pipe.
            Task<string> errors = process.StandardError.ReadToEndAsync(cancellationToken);
            using MemoryStream output = new();
            await process.StandardOutput.BaseStream.CopyToAsync(output, cancellationToken);
            await process.WaitForExitAsync(cancellationToken);
            if (process.ExitCode == 0)
            {
                return (output.ToArray(), "");
            }

            string errorText = await errors;
            return (output.ToArray(), errorText.Trim());
        }
        catch (Win32Exception e)
        {
            return ([], e.Message); // The executable was not found.
        }
    }
}
