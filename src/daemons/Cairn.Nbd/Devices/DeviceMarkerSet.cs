namespace Cairn.Nbd.Devices;

/// <summary>
/// Records, for the next process, facts about devices that the kernel does not track. One set marks devices that were detached while still
/// in use, which the kernel keeps until they are released and would accept new sockets for. Another marks devices whose lock was lost.
/// </summary>
internal sealed class DeviceMarkerSet
{
    private readonly string _markerDirectory;

    /// <param name="markerDirectory">
    /// The directory that contains one file per marked device. Like the devices, it does not survive a reboot.
    /// </param>
    public DeviceMarkerSet(string markerDirectory) => _markerDirectory = Directory.CreateDirectory(markerDirectory).FullName;

    public void Add(int device) => File.WriteAllText(GetMarkerPath(device), "");

    public bool Contains(int device) => File.Exists(GetMarkerPath(device));

    /// <summary>Removes the marker when the number is reused for a new device.</summary>
    public void Remove(int device) => File.Delete(GetMarkerPath(device));

    private string GetMarkerPath(int device) => Path.Combine(_markerDirectory, $"nbd{device}");
}
