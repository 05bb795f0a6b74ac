using System.Security.Cryptography;
using Cairn.Buckets.Export;
using Cairn.Buckets.Records;
using Cairn.Common;

namespace Cairn.Backups.Buckets;

/// <summary>
/// Reads the data of a version, and fails instead of returning its last bytes if it does not have its size and its ETag.
/// </summary>
/// <param name="partSizes">Empty unless the version was uploaded in parts whose sizes are known.</param>
/// <param name="report">Receives the number of bytes of each read.</param>
internal sealed class VerifyingStream(
    Stream source,
    ObjectRecord version,
    IReadOnlyList<long> partSizes,
    Action<int> report
) : ForwardStream
{
    private const int Md5Digits = 2 * MD5.HashSizeInBytes;

    private readonly IncrementalHash _part = IncrementalHash.CreateHash(HashAlgorithmName.MD5);
    private readonly List<byte> _partDigests = [];
    private readonly IReadOnlyList<long> _sizes = partSizes.Count > 0 ? partSizes : [version.Size];
    private int _partIndex;
    private long _offsetInPart;

    /// <summary>Whether the ETag is a digest of the data. That of encrypted data may not be.</summary>
    public bool CanVerify { get; } = version.Encryption is null && IsDigest(version.Etag, partSizes.Count);

    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        FinishCompleteParts();
        if (_partIndex == _sizes.Count || buffer.IsEmpty)
        {
            return 0;
        }

        int wanted = (int)Math.Min(buffer.Length, _sizes[_partIndex] - _offsetInPart);
        int count = await source.ReadAsync(buffer[..wanted], cancellationToken);
        if (count == 0)
        {
            throw new BackupException(ErrorCode.IoError, $"the data ends before its size of {version.Size} bytes");
        }

        _part.AppendData(buffer.Span[..count]);
        _offsetInPart += count;
        report(count);
        FinishCompleteParts();
        return count;
    }

    protected override void Dispose(bool disposing)
    {
        _part.Dispose();
        base.Dispose(disposing);
    }

    private static bool IsDigest(string etag, int parts)
    {
        string suffix = parts == 0 ? "" : $"-{parts}";
        return etag.Length == Md5Digits + suffix.Length
            && etag.EndsWith(suffix, StringComparison.Ordinal)
            && etag.Take(Md5Digits).All(char.IsAsciiHexDigit);
    }

    private void FinishCompleteParts()
    {
        while (_partIndex < _sizes.Count && _offsetInPart == _sizes[_partIndex])
        {
            _partDigests.AddRange(_part.GetHashAndReset());
            _offsetInPart = 0;
            _partIndex++;
            if (_partIndex == _sizes.Count && CanVerify)
            {
                RequireEtag();
            }
        }
    }

    private void RequireEtag()
    {
        byte[] digests = [.. _partDigests];
        string actual = Convert.ToHexString(partSizes.Count == 0 ? digests : MD5.HashData(digests));
        if (!version.Etag.StartsWith(actual, StringComparison.OrdinalIgnoreCase))
        {
            throw new BackupException(
                ErrorCode.DataCorrupt,
                $"the data of version {version.Id} in the source does not match its ETag {version.Etag}"
            );
        }
    }
}
