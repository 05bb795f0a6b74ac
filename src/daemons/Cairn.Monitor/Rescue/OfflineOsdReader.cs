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
    private static string Executable =>
        Path.Combine(AppContext.BaseDirectory, "cairn-osd") is var sibling && File.Exists(sibling)
            ? sibling
            : "cairn-osd";

    /// <returns>The output of <c>store get-osdmap</c>, or its error message if it failed.</returns>
    public static Task<(byte[] Maps, string Errors)> ReadMapsAsync(
        string osd,
        string directory,
        string configPath,
        CancellationToken cancellationToken
    ) =>
        RunAsync(
            DaemonFileOwnership.CreateStartInfoAsOwner(
                directory,
                [Executable, "store", "get-osdmap", "--id", EntityName.Parse(osd).Id, "--conf", configPath, "-"]
            ),
            "",
            cancellationToken
        );

    /// <returns>The error message, or an empty string if the OSD's devices are unlocked.</returns>
    public static async Task<string> UnlockAsync(
        string osd,
        RecoveryKey key,
        string configPath,
        CancellationToken cancellationToken
    )
    {
        string[] arguments =
        [
            "unlock",
            "--id",
            EntityName.Parse(osd).Id,
            "--conf",
            configPath,
            "--recovery-key",
            "-",
            "--offline",
        ];
        return (await RunAsync(new ProcessStartInfo(Executable, arguments), key.ToPem(), cancellationToken)).Errors;
    }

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
            using Process process = Process.Start(start)!;
            await process.StandardInput.WriteAsync(input);
            process.StandardInput.Close();
            Task<string> errors = process.StandardError.ReadToEndAsync(cancellationToken);
            using MemoryStream output = new();
            await process.StandardOutput.BaseStream.CopyToAsync(output, cancellationToken);
            await process.WaitForExitAsync(cancellationToken);
            return (output.ToArray(), process.ExitCode == 0 ? "" : (await errors).Trim());
        }
        catch (Win32Exception e)
        {
            return ([], e.Message); // The executable was not found.
        }
    }
}
