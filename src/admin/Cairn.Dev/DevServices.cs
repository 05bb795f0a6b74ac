using System.Net;
using System.Net.Sockets;
using Cairn.Admin;
using Cairn.Admin.S3;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Hosting.Options;

namespace Cairn.Dev;

/// <summary>The S3 gateway and the web console of a dev cluster.</summary>
internal static class DevServices
{
    public const string S3 = "s3";
    public const string Web = "web";

    private const string User = "dev";
    private const int S3Port = 7480;
    private const int WebPort = 7080;

    /// <summary>Returns the address on which a service listens. Its IP address is that of the monitors.</summary>
    public static IPEndPoint GetAddress(DevCluster cluster, string service)
    {
        CairnConfig config = KnownOptions.LoadConfig(cluster.ConfPath, "client.admin");
        IPAddress address = IPAddress.Parse(config.MonitorHosts[0].Host);
        return new IPEndPoint(address, service == S3 ? S3Port : WebPort);
    }

    /// <summary>Returns the address of the console.</summary>
    public static string GetWebUrl(DevCluster cluster) => $"http://{GetAddress(cluster, Web)}";

    /// <summary>Returns the file with the environment variables for S3 clients.</summary>
    public static string GetEnvironmentPath(DevCluster cluster) => Path.Combine(cluster.RootDirectory, "s3.env");

    /// <summary>Prepares the cluster for a service, and gives the developer access to that service.</summary>
    public static async Task SetUpAsync(DevCluster cluster, string service, CancellationToken cancellationToken)
    {
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(cluster.ConfPath, "client.admin"));
        if (service == Web)
        {
            await admin.Web.SetUpAsync(hosts: [], cancellationToken: cancellationToken);

            // This console listens only on a loopback address, and its user can read the administrator's key anyway.
            await admin.Web.AllowAsync("client.admin", manageAccess: true, confirm: true, cancellationToken);
        }
        else
        {
            await SetUpS3Async(cluster, admin, cancellationToken);
        }
    }

    /// <summary>Sets up the S3 gateway, and writes a shell script that gives the developer a key for it.</summary>
    private static async Task SetUpS3Async(DevCluster cluster, CairnAdmin admin, CancellationToken cancellationToken)
    {
        await admin.S3.SetUpAsync(cancellationToken: cancellationToken);
        S3Credentials key = await CreateS3KeyAsync(admin.S3, cancellationToken);
        string[] environment =
        [
            $"export AWS_ACCESS_KEY_ID={key.AccessKey}",
            $"export AWS_SECRET_ACCESS_KEY={key.SecretKey}",
            $"export AWS_ENDPOINT_URL=http://{GetAddress(cluster, S3)}",
            "export AWS_DEFAULT_REGION=us-east-1",
            "export AWS_REGION=us-east-1",
        ];
        await File.WriteAllLinesAsync(GetEnvironmentPath(cluster), environment, cancellationToken);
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

    /// <summary>Creates a key for the S3 user, and also the user if it does not exist.</summary>
    private static async Task<S3Credentials> CreateS3KeyAsync(S3Admin s3, CancellationToken cancellationToken)
    {
        IReadOnlyList<S3User> users = await s3.ListUsersAsync(cancellationToken);
        if (users.Any(static user => user.Name == User))
        {
            return await s3.AddKeyAsync(User, existing: null, cancellationToken);
        }

        return await s3.CreateUserAsync(User, cancellationToken: cancellationToken);
    }
}
