using System.ComponentModel;
using System.Diagnostics;
using Cairn.Common;

namespace Cairn.Monitor.Rescue;

/// <summary>The store of an OSD that does not run. Only <c>cairn-osd</c> knows how to read it.</summary>
internal static class OsdStore
{
    /// <returns>What <c>store get-osdmap</c> wrote; or, if it could not, why.</returns>
    public static async Task<(byte[] Maps, string Errors)> ReadMapsAsync(
        string osd, string directory, string configPath, CancellationToken cancellationToken)
    {
        string beside = Path.Combine(AppContext.BaseDirectory, "cairn-osd");
        string program = File.Exists(beside) ? beside : "cairn-osd";
        ProcessStartInfo start = Ownership.AsOwnerOf(
            directory, [program, "store", "get-osdmap", "--id", EntityName.Parse(osd).Id, "--conf", configPath, "-"]);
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
            return ([], e.Message); // There is no such program.
        }
    }
}
