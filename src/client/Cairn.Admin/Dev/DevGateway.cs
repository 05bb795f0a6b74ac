using System.Net;
using System.Net.Sockets;
using Cairn.Admin.S3;
using Cairn.Client;
using Cairn.Hosting.Options;

namespace Cairn.Admin.Dev;

/// <summary>The S3 gateway of a dev cluster.</summary>
internal static class DevGateway
{
    public const string Name = "s3";

    private const string User = "dev";

    public static IPEndPoint GetAddress(DevCluster cluster) =>
        new(IPAddress.Parse(KnownOptions.LoadConfig(cluster.ConfPath, "client.admin").MonitorHosts[0].Host), 7480);

    /// <summary>Returns the file with the environment variables for S3 clients.</summary>
    public static string GetEnvironmentPath(DevCluster cluster) => Path.Combine(cluster.RootDirectory, "s3.env");

    public static async Task SetUpAsync(DevCluster cluster, CancellationToken cancellationToken)
    {
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(cluster.ConfPath, "client.admin"));
        await admin.S3.SetUpAsync(cancellationToken: cancellationToken);
        S3Credentials key = (await admin.S3.ListUsersAsync(cancellationToken)).Any(static user => user.Name == User)
            ? await admin.S3.AddKeyAsync(User, null, cancellationToken)
            : await admin.S3.CreateUserAsync(User, cancellationToken: cancellationToken);
        await File.WriteAllLinesAsync(
            GetEnvironmentPath(cluster),
            [
                $"export AWS_ACCESS_KEY_ID={key.AccessKey}", $"export AWS_SECRET_ACCESS_KEY={key.SecretKey}",
                $"export AWS_ENDPOINT_URL=http://{GetAddress(cluster)}", "export AWS_DEFAULT_REGION=us-east-1",
            ],
            cancellationToken);
    }

    public static async Task<bool> IsListeningAsync(DevCluster cluster, CancellationToken cancellationToken)
    {
        using TcpClient probe = new();
        try
        {
            await probe.ConnectAsync(GetAddress(cluster), cancellationToken);
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}
