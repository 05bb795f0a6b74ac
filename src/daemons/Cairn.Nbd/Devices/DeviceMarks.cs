namespace Cairn.Nbd.Devices;

/// <summary>
/// Marks devices for the next process with facts that the kernel does not record. One kind of mark says that a device was detached while
/// still in use: the kernel keeps it until it is released, and would accept new sockets for it. The other says that its volume was lost.
/// </summary>
internal sealed class DeviceMarks
{
    private readonly string _folder;

    /// <param name="folder">Holds one file for each marked device. Like the devices, it is gone after a reboot.</param>
    public DeviceMarks(string folder) => _folder = Directory.CreateDirectory(folder).FullName;

    public void Add(int device) => File.WriteAllText(PathOf(device), "");

    public bool Contains(int device) => File.Exists(PathOf(device));

    /// <summary>Clears the mark when a new device gets the number.</summary>
    public void Remove(int device) => File.Delete(PathOf(device));

    private string PathOf(int device) => Path.Combine(_folder, $"nbd{device}");
}
