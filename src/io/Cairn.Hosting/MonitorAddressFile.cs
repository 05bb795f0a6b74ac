using Cairn.Configuration;
using Cairn.Maps.Monitors;

namespace Cairn.Hosting;

/// <summary>
/// A file in an OSD's data directory with the monitors' last known addresses. All monitors may have been replaced since
/// the configuration file was written, and a restarting OSD has to find the current ones.
/// </summary>
public static class MonitorAddressFile
{
    private const string Name = "mon_addrs";

    public static void Write(string directory, MonitorMap monitors)
    {
        try
        {
            File.WriteAllLines(Path.Combine(directory, Name), monitors.Members.Select(static m => m.Address));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The disk may be full. The addresses in the configuration file may be sufficient.
        }
    }

    /// <returns>The addresses, or an empty list if the file does not exist.</returns>
    public static IReadOnlyList<HostPort> Read(string directory)
    {
        try
        {
            List<HostPort> addresses = [];
            foreach (string line in File.ReadAllLines(Path.Combine(directory, Name)))
            {
                if (HostPort.TryParse(line, out HostPort address))
                {
                    addresses.Add(address);
                }
            }

            return addresses;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return [];
        }
    }
}
