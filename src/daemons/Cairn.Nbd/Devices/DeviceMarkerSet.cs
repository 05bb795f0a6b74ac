using Cairn.Linux;

namespace Cairn.Nbd.Devices;

/// <summary>What the kernel does not track about devices, recorded for the next process.</summary>
/// <param name="directory">The directory for the markers.</param>
internal sealed class DeviceMarkers(string directory)
{
    private const string DetachedName = "ended";
    private const string GuestsName = "guests";

    /// <summary>
    /// Detached while still in use. The kernel keeps such a device until it is released, and accepts sockets for it.
    /// </summary>
    public DeviceMarkerSet Detached { get; } = new(Path.Combine(directory, DetachedName));

    /// <summary>The names of the virtual machines that use the device.</summary>
    public DeviceMarkerSet Guests { get; } = new(Path.Combine(directory, GuestsName));

    /// <summary>Lets a user keep the markers, including those that a server which ran as root has written.</summary>
    public void GiveTo(SystemUser user)
    {
        user.OwnDirectoryAndFiles(Path.Combine(directory, DetachedName));
        user.OwnDirectoryAndFiles(Path.Combine(directory, GuestsName));
    }

    /// <summary>Removes the markers of an earlier device with the same number.</summary>
    public void Reset(int device)
    {
        Detached.Remove(device);
        Guests.Remove(device);
    }
}

/// <summary>One kind of <see cref="DeviceMarkers"/>.</summary>
internal sealed class DeviceMarkerSet
{
    private readonly string _markerDirectory;

    /// <param name="markerDirectory">
    /// The directory that contains one file per marked device. Like the devices, it does not survive a reboot.
    /// </param>
    public DeviceMarkerSet(string markerDirectory) =>
        _markerDirectory = Directory.CreateDirectory(markerDirectory).FullName;

    public void Add(int device, params IEnumerable<string> values)
    {
        File.WriteAllLines(GetMarkerPath(device) + ".new", values.Select(Uri.EscapeDataString));
        File.Move(GetMarkerPath(device) + ".new", GetMarkerPath(device), overwrite: true);
    }

    /// <summary>Returns the values that a device was marked with, which are none if it is not marked.</summary>
    public string[] Get(int device)
    {
        try
        {
            return [.. File.ReadAllLines(GetMarkerPath(device)).Select(Uri.UnescapeDataString)];
        }
        catch (FileNotFoundException)
        {
            return [];
        }
    }

    public bool Contains(int device) => File.Exists(GetMarkerPath(device));

    /// <summary>Removes the marker when the number is reused for a new device.</summary>
    public void Remove(int device) => File.Delete(GetMarkerPath(device));

    private string GetMarkerPath(int device) => Path.Combine(_markerDirectory, $"nbd{device}");
}
