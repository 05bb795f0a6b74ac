using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Client;
using Cairn.Maps.Losses;
using ByteRange = Cairn.Erasure.ByteRange;

namespace Cairn.S3.Tests.Gateway;

/// <summary>
/// An erasure-coded piece that has lost a block keeps its size. The test has its own cluster, because the PG stays
/// inconsistent.
/// </summary>
public sealed class LostBlockTests
{
    private const string BucketName = "bucket";
    private const int DataShards = 2;

    /// <summary>The check of a piece of this size takes several reads, and only the last one finds the damage.</summary>
    private const int PieceBytes = 256 << 10;
    private const int ShardBytes = PieceBytes / DataShards;

    [Fact]
    public async Task A_piece_with_a_lost_block_fails_the_completion_of_its_upload_or_has_its_object_listed()
    {
        await using InProcessCluster cluster = await InProcessCluster.StartAsync(osds: 3);
        await cluster.CairnAsync("pool", "create", "s3", "--pg-num", "1", "--size", "1");
        await cluster.CairnAsync("pool", "create", "bulk", "--pg-num", "1", "--erasure", $"{DataShards}+1");
        await cluster.CairnAsync("s3", "setup", "--data-pool", "bulk");
        await using InProcessGateway gateway = new(cluster, 7480);
        await gateway.StartAsync();
        AWSCredentials user = await InProcessGateway.CreateUserAsync(cluster, "alice");
        using AmazonS3Client client = gateway.Connect(user);
        await using CairnClient admin = await cluster.ConnectAsync();
        PoolContext data = (await admin.OpenPoolAsync("bulk")).WithNamespace(BucketStore.Name);

        await client.PutBucketAsync(BucketName);
        await client.CompleteMultipartUploadAsync(await UploadPartAsync(client, "damaged-object"));
        CompleteMultipartUploadRequest damagedUpload = await UploadPartAsync(client, "damaged-upload");
        string[] damagedPieces = await data.ListObjectsAsync().Select(static piece => piece.Name).ToArrayAsync();
        CompleteMultipartUploadRequest intactUpload = await UploadPartAsync(client, "intact");

        // A record of the loss with the name of each piece is what 'pg mark-unfound-lost delete' leaves behind.
        foreach (string piece in damagedPieces)
        {
            cluster.Damage(piece, new ByteRange(ShardBytes - 1, ShardBytes));
            await RecordedLoss.CreateAsync(cluster, admin, $"{data.PoolId}.0", new LostObject(BucketStore.Name, piece));
        }

        // Only a gateway that starts now is certain to have the map with the loss.
        await using InProcessGateway laterGateway = new(cluster, 7490);
        await laterGateway.StartAsync();
        using AmazonS3Client laterClient = laterGateway.Connect(user);
        await laterClient.CompleteMultipartUploadAsync(intactUpload);
        Exception? error = await Record.ExceptionAsync(() => laterClient.CompleteMultipartUploadAsync(damagedUpload));
        string report = await cluster.CairnAsync("loss", "ls");

        Assert.Multiple(
            () => Assert.Equal("InvalidPart", (error as AmazonS3Exception)?.ErrorCode),
            () => Assert.Matches($"{BucketName} +damaged-object", report),
            () => Assert.DoesNotContain("intact", report, StringComparison.Ordinal)
        );
    }

    private static async Task<CompleteMultipartUploadRequest> UploadPartAsync(AmazonS3Client client, string key)
    {
        InitiateMultipartUploadResponse upload = await client.InitiateMultipartUploadAsync(BucketName, key);
        UploadPartResponse part = await client.UploadPartAsync(
            new()
            {
                BucketName = BucketName,
                Key = key,
                UploadId = upload.UploadId,
                PartNumber = 1,
                InputStream = new MemoryStream([.. Enumerable.Repeat((byte)'x', PieceBytes)]),
            }
        );
        return new()
        {
            BucketName = BucketName,
            Key = key,
            UploadId = upload.UploadId,
            PartETags = [new(1, part.ETag)],
        };
    }
}
