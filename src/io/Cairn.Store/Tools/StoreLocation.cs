using Cairn.Store.Devices;

namespace Cairn.Store.Tools;

/// <summary>The data directory through which the tools open a store. Devices that have none get a temporary one.</summary>
public sealed class StoreLocation : IDisposable
{
    private readonly bool _isTemporary;

    private StoreLocation(string name, string dataDirectory, bool isTemporary)
    {
        Name = name;
        DataDirectory = dataDirectory;
        _isTemporary = isTemporary;
    }

    /// <summary>The directory or the device, as the administrator knows it.</summary>
    public string Name { get; }

    public string DataDirectory { get; }

    public static StoreLocation InDirectory(string directory) => new(directory, directory, isTemporary: false);

    /// <param name="db">The store's DB device, if it has one.</param>
    /// <exception cref="StoreFormatException">The device has no store that can be opened.</exception>
    public static StoreLocation OnDevices(string block, string? db)
    {
        DiskContent content = DiskTool.Inspect(block);
        if (content.IsEncrypted)
        {
            throw new StoreFormatException(
                ErrorCode.InvalidArgument,
                $"{block} is encrypted; open it with cryptsetup, and specify the device in /dev/mapper"
            );
        }

        if (content.Kind != DiskContentKind.Store)
        {
            string phrase = content.Owner is null ? $"{content}" : $"contains {content}";
            throw new StoreFormatException(ErrorCode.StoreNotFound, $"cannot open a store on {block}: it {phrase}");
        }

        string directory = Directory.CreateTempSubdirectory("cairn-store-").FullName;
        File.CreateSymbolicLink(Path.Combine(directory, BlockStorageFactory.BlockName), Path.GetFullPath(block));
        if (db is not null)
        {
            File.CreateSymbolicLink(Path.Combine(directory, BlockStorageFactory.FastName), Path.GetFullPath(db));
        }

        return new StoreLocation(block, directory, isTemporary: true);
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        if (_isTemporary)
        {
            Directory.Delete(DataDirectory, recursive: true);
        }
    }
}
