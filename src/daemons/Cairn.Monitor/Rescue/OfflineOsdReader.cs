using System.ComponentModel;
using System.Diagnostics;
using Cairn.Common;

namespace Cairn.Monitor.Rescue;

/// <summary>Reads the store of a stopped OSD by running <c>cairn-osd</c>, which is the only executable that can read it.</summary>
internal static class OfflineOsdReader
{
    /// <returns>The output of <c>store get-osdmap</c>, or its error message if it failed.</returns>
    public static async Task<(byte[] Maps, string Errors)> ReadMapsAsync(
        string osd, string directory, string configPath, CancellationToken cancellationToken)
    {
        string sibling = Path.Combine(AppContext.BaseDirectory, "cairn-osd");
        string executable = File.Exists(sibling) ? sibling : "cairn-osd";
        ProcessStartInfo start = DaemonFileOwnership.CreateStartInfoAsOwner(
            directory, [executable, "store", "get-osdmap", "--id", EntityName.Parse(osd).Id, "--conf", configPath, "-"]);
        start.RedirectStandardOutput = true;
        start.RedirectStandardError = true;
        try
        {
            using Process process = Process.Start(start)!;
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
