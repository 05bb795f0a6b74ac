using System.Net;
using System.Net.Sockets;
using Cairn.Admin.S3;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Hosting.Options;

namespace Cairn.Admin.Dev;

/// <summary>The S3 gateway and the web console of a dev cluster.</summary>
internal static class DevServices
{
    public const string S3 = "s3";
    public const string Web = "web";

    private const string User = "dev";

    public static IPEndPoint GetAddress(DevCluster cluster, string service) =>
        new(
            IPAddress.Parse(KnownOptions.LoadConfig(cluster.ConfPath, "client.admin").MonitorHosts[0].Host),
            service == S3 ? 7480 : 7080
        );

    /// <summary>
    /// Returns the console's address if the configuration is that of a dev cluster which has one, and otherwise null.
    /// </summary>
    public static string? FindWebUrl(CairnConfig config) =>
        Path.GetDirectoryName(config.TlsDirectory) is { } directory
        && DevCluster.TryLoad(directory) is { } cluster
        && cluster.Has(Web)
            ? $"http://{GetAddress(cluster, Web)}"
            : null;

    /// <summary>Returns the file with the environment variables for S3 clients.</summary>
    public static string GetEnvironmentPath(DevCluster cluster) => Path.Combine(cluster.RootDirectory, "s3.env");

    public static async Task SetUpAsync(DevCluster cluster, string service, CancellationToken cancellationToken)
    {
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(cluster.ConfPath, "client.admin"));
        if (service == Web)
        {
            await admin.Web.SetUpAsync([], cancellationToken: cancellationToken);
            await admin.Web.SetAllowedAsync("client.admin", isAllowed: true, cancellationToken);
            return;
        }

        await admin.S3.SetUpAsync(cancellationToken: cancellationToken);
        S3Credentials key = (await admin.S3.ListUsersAsync(cancellationToken)).Any(static user => user.Name == User)
            ? await admin.S3.AddKeyAsync(User, null, cancellationToken)
            : await admin.S3.CreateUserAsync(User, cancellationToken: cancellationToken);
        await File.WriteAllLinesAsync(
            GetEnvironmentPath(cluster),
            [
                $"export AWS_ACCESS_KEY_ID={key.AccessKey}",
                $"export AWS_SECRET_ACCESS_KEY={key.SecretKey}",
                $"export AWS_ENDPOINT_URL=http://{GetAddress(cluster, S3)}",
                "export AWS_DEFAULT_REGION=us-east-1",
                "export AWS_REGION=us-east-1",
            ],
            cancellationToken
        );
    }

    public static async Task<bool> IsListeningAsync(
        DevCluster cluster,
        string service,
        CancellationToken cancellationToken
    )
    {
        using TcpClient probe = new();
        try
        {
            await probe.ConnectAsync(GetAddress(cluster, service), cancellationToken);
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}
