using System.Security.Cryptography;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Backups.Stores;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;

namespace Cairn.Backups.Buckets;

/// <summary>Uploads copies to an S3 endpoint. Each part is buffered, so that it has a digest and can be sent again.</summary>
internal sealed class RemoteUploader(S3Connection connection, TimeProvider time) : IDisposable
{
    private const int MinPartBytes = 5 << 20;

    /// <summary>The largest part of an original that the copy keeps. With the same parts, it has the same ETag.</summary>
    private const int MaxKeptPartBytes = 64 << 20;

    private const int DefaultPartBytes = 16 << 20;
    private const int MaxParts = 10_000;

    /// <summary>Only a few uploads at a time get a larger buffer than this.</summary>
    private const int SmallBytes = 4 << 20;

    private readonly SemaphoreSlim _largeBuffers = new(4);

    /// <param name="key">The key in the bucket, including any prefix.</param>
    public async Task UploadAsync(string key, NewCopy copy, CancellationToken token)
    {
        IReadOnlyList<long> partSizes = ChoosePartSizes(copy);
        long bufferBytes = partSizes.Count == 0 ? copy.Attributes.Size : partSizes.Max();
        bool isLarge = bufferBytes > SmallBytes;
        if (isLarge)
        {
            await _largeBuffers.WaitAsync(token);
        }

        try
        {
            byte[] buffer = new byte[bufferBytes];
            if (partSizes.Count == 0)
            {
                await PutAsync(key, copy, buffer, token);
            }
            else
            {
                await UploadInPartsAsync(key, copy, partSizes, buffer, token);
            }
        }
        finally
        {
            if (isLarge)
            {
                _largeBuffers.Release();
            }
        }
    }

    public void Dispose() => _largeBuffers.Dispose();

    /// <returns>No sizes if the version is uploaded with one request.</returns>
    private static IReadOnlyList<long> ChoosePartSizes(NewCopy copy)
    {
        long size = copy.Attributes.Size;
        IReadOnlyList<long> original = copy.PartSizes;
        bool fitsInBuffer = original.DefaultIfEmpty(size).Max() <= MaxKeptPartBytes;
        if (fitsInBuffer && original.SkipLast(1).All(static part => part >= MinPartBytes))
        {
            return original;
        }

        long partBytes = Math.Max(DefaultPartBytes, (size + MaxParts - 1) / MaxParts);
        List<long> sizes = [];
        for (long offset = 0; offset < size; offset += partBytes)
        {
            sizes.Add(Math.Min(partBytes, size - offset));
        }

        return sizes;
    }

    /// <summary>S3 refuses a retention that has expired.</summary>
    private bool IsRetained(ObjectRecord version) =>
        version.IsRetained(time.GetUtcNow().ToUnixTimeMilliseconds(), bypassGovernance: false);

    private Task<T> RunAsync<T>(CancellationToken token, Func<CancellationToken, Task<T>> request) =>
        connection.RunAsync($"write the key in {connection.CanonicalUrl}", token, request);

    private async Task PutAsync(string key, NewCopy copy, byte[] buffer, CancellationToken token)
    {
        await copy.Data.ReadExactlyAsync(buffer, token);
        ObjectRecord version = copy.Attributes;
        PutObjectRequest request = new()
        {
            BucketName = connection.Bucket,
            Key = key,
            InputStream = new MemoryStream(buffer),
            UseChunkEncoding = false,
            MD5Digest = Convert.ToBase64String(MD5.HashData(buffer)),
            TagSet = version.Tags.Count == 0 ? null : RemoteAttributes.FormatTags(version),
            ObjectLockLegalHoldStatus = version.LegalHold ? ObjectLockLegalHoldStatus.On : null,
            ServerSideEncryptionMethod = version.Encryption is null ? null : ServerSideEncryptionMethod.AES256,
        };
        RemoteAttributes.Format(version, request.Headers, request.Metadata);
        VerbatimHeaderHandler.Preserve(request.Headers);
        if (IsRetained(version))
        {
            request.ObjectLockMode = version.RetentionMode;
            request.ObjectLockRetainUntilDate = RemoteAttributes.ToTime(version.RetainUntilMs);
        }

        await RunAsync(token, limit => connection.Client.PutObjectAsync(request, limit));
    }

    private async Task UploadInPartsAsync(
        string key,
        NewCopy copy,
        IReadOnlyList<long> partSizes,
        byte[] buffer,
        CancellationToken token
    )
    {
        string uploadId = await InitiateAsync(key, copy.Attributes, token);
        CompleteMultipartUploadRequest complete = new()
        {
            BucketName = connection.Bucket,
            Key = key,
            UploadId = uploadId,
            PartETags = [],
        };
        try
        {
            foreach (int size in partSizes.Select(static size => (int)size))
            {
                await copy.Data.ReadExactlyAsync(buffer.AsMemory(0, size), token);
                int number = complete.PartETags.Count + 1;
                UploadPartRequest request = new()
                {
                    BucketName = connection.Bucket,
                    Key = key,
                    UploadId = uploadId,
                    PartNumber = number,
                    InputStream = new MemoryStream(buffer, 0, size),
                    UseChunkEncoding = false,
                    MD5Digest = Convert.ToBase64String(MD5.HashData(buffer.AsSpan(0, size))),
                };
                UploadPartResponse part = await RunAsync(token, limit =>
                    connection.Client.UploadPartAsync(request, limit)
                );
                complete.PartETags.Add(new PartETag(number, part.ETag));
            }

            await RunAsync(token, limit => connection.Client.CompleteMultipartUploadAsync(complete, limit));
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            await TryAbortAsync(key, uploadId);
            throw;
        }
    }

    private async Task<string> InitiateAsync(string key, ObjectRecord version, CancellationToken token)
    {
        InitiateMultipartUploadRequest request = new()
        {
            BucketName = connection.Bucket,
            Key = key,
            TagSet = version.Tags.Count == 0 ? null : RemoteAttributes.FormatTags(version),
            ObjectLockLegalHoldStatus = version.LegalHold ? ObjectLockLegalHoldStatus.On : null,
            ServerSideEncryptionMethod = version.Encryption is null ? null : ServerSideEncryptionMethod.AES256,
        };
        RemoteAttributes.Format(version, request.Headers, request.Metadata);
        VerbatimHeaderHandler.Preserve(request.Headers);
        if (IsRetained(version))
        {
            request.ObjectLockMode = version.RetentionMode;
            request.ObjectLockRetainUntilDate = RemoteAttributes.ToTime(version.RetainUntilMs);
        }

        InitiateMultipartUploadResponse response = await RunAsync(token, limit =>
            connection.Client.InitiateMultipartUploadAsync(request, limit)
        );
        return response.UploadId;
    }

    private async Task TryAbortAsync(string key, string uploadId)
    {
        try
        {
            await RunAsync(CancellationToken.None, limit =>
                connection.Client.AbortMultipartUploadAsync(connection.Bucket, key, uploadId, limit)
            );
        }
        catch (BackupException)
        {
            // The first error is reported. As after a kill, the parts remain until a lifecycle rule aborts the upload.
        }
    }
}
