using Cairn.Configuration;

namespace Cairn.Hosting;

/// <summary>
/// A file in an OSD's data directory that contains its admin address. The address is also in the map, but no map is
/// available when lost monitors are being rebuilt.
/// </summary>
public static class AdminAddressFile
{
    private const string Name = "admin_addr";

    public static void Write(string directory, HostPort address)
    {
        try
        {
            File.WriteAllText(Path.Combine(directory, Name), $"{address}\n");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The OSD can run without this file, for example when other processes have filled the disk.
        }
    }

    /// <returns>The address, which may be stale, or null if the file does not exist.</returns>
    public static HostPort? Read(string directory)
    {
        try
        {
            string text = File.ReadAllText(Path.Combine(directory, Name)).Trim();
            return HostPort.TryParse(text, out HostPort address) ? address : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }
}
