using Cairn.Configuration;

namespace Cairn.Hosting;

/// <summary>
/// A file in an OSD's data directory with its admin address. The map has the address too, but whoever rebuilds lost monitors has no map.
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
            // An OSD serves without it, also on a disk that others have filled.
        }
    }

    /// <returns>Null if there is no such file. The address may be stale.</returns>
    public static HostPort? Read(string directory)
    {
        try
        {
            return HostPort.TryParse(File.ReadAllText(Path.Combine(directory, Name)).Trim(), out HostPort address) ? address : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }
}
