namespace Cairn.Client;

/// <summary>
/// The members of <see cref="StripedObject"/> that applications use, so that unit tests can substitute it.
/// </summary>
public interface IStripedObject
{
    /// <inheritdoc cref="StripedObject.Name"/>
    string Name { get; }

    /// <inheritdoc cref="StripedObject.UploadAsync"/>
    Task<long> UploadAsync(
        Stream source,
        IReadOnlyDictionary<string, byte[]>? xattrs = null,
        IProgress<long>? progress = null,
        CancellationToken cancellationToken = default
    );

    /// <inheritdoc cref="StripedObject.WriteAsync"/>
    Task<long> WriteAsync(long offset, ReadOnlyMemory<byte> data, CancellationToken cancellationToken = default);

    /// <inheritdoc cref="StripedObject.AppendAsync"/>
    Task<long> AppendAsync(ReadOnlyMemory<byte> data, CancellationToken cancellationToken = default);

    /// <inheritdoc cref="StripedObject.TruncateAsync"/>
    Task TruncateAsync(long size, CancellationToken cancellationToken = default);

    /// <inheritdoc cref="StripedObject.OpenWriteAsync"/>
    Task<Stream> OpenWriteAsync(FileMode mode = FileMode.OpenOrCreate, CancellationToken cancellationToken = default);

    /// <inheritdoc cref="StripedObject.DownloadToAsync"/>
    Task<StripedInfo> DownloadToAsync(
        Stream destination,
        IProgress<long>? progress = null,
        CancellationToken cancellationToken = default
    );

    /// <inheritdoc cref="StripedObject.OpenReadAsync"/>
    Task<Stream> OpenReadAsync(CancellationToken cancellationToken = default);

    /// <inheritdoc cref="StripedObject.StatAsync"/>
    Task<StripedInfo> StatAsync(CancellationToken cancellationToken = default);

    /// <inheritdoc cref="StripedObject.RemoveAsync"/>
    Task RemoveAsync(CancellationToken cancellationToken = default);

    /// <inheritdoc cref="StripedObject.RestoreAsync"/>
    Task RestoreAsync(long snapshot, CancellationToken cancellationToken = default);
}
