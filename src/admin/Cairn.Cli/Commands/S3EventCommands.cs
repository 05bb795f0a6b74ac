using System.Text;
using Cairn.Admin.S3;
using Cairn.Cli.Shell;
using Cairn.Common;

namespace Cairn.Cli.Commands;

/// <summary>`cairn s3 endpoint` and `cairn s3 event`.</summary>
internal static class S3EventCommands
{
    private static Parameter<string> EndpointName => Text("endpoint", "Name of the endpoint.");

    private static Parameter<S3EndpointSettings> Settings
    {
        get
        {
            Parameter<string> url = Text("url", "HTTP or HTTPS URL to which events are posted.");
            Parameter<string> tokenFile = Text(
                "--token-file FILE",
                "File with a bearer token, or - for standard input."
            );
            Parameter<string> caFile = LocalPath(
                "--ca-file FILE",
                "PEM file with the CAs to trust. Default: those of the gateway's host."
            );
            Parameter<string[]> users = Texts(
                "--user NAME",
                "Admit only the buckets of this user. Can be repeated. Default: all users."
            );
            return Combine([url, tokenFile, caFile, users], cli => new S3EndpointSettings(
                url.Get(cli),
                ReadToken(tokenFile.Get(cli)),
                ReadCas(caFile.Get(cli)),
                users.Get(cli)
            ));
        }
    }

    public static Command CreateEndpointGroup() =>
        Group(
            "endpoint",
            "Manage the webhooks to which buckets can send events.",
            DefineAdd(),
            DefineList(),
            DefineRemove()
        );

    public static Command CreateEventGroup() =>
        Group("event", "Manage the events that have not been delivered.", DefineBacklogList(), DefineDiscard());

    private static Command DefineAdd() =>
        Define(
            "add",
            "Define a webhook, which the rules of buckets can then name as arn:aws:sqs:::ENDPOINT.",
            EndpointName,
            Settings,
            Flag("--replace", "Replace all settings of an existing endpoint. Its undelivered events are kept."),
            (cli, name, settings, replace) =>
                cli.ShowAsync(cli.Admin.S3Events.AddEndpointAsync(name, settings, replace, cli.Token), static added =>
                    FormatEndpoints([added])
                )
        );

    private static Command DefineList() =>
        Define("ls", "List the endpoints.", cli =>
            cli.ShowAsync(cli.Admin.S3Events.ListEndpointsAsync(cli.Token), FormatEndpoints)
        );

    private static Command DefineRemove() =>
        Define(
            "rm",
            "Remove an endpoint, and the rules of all buckets that name it.",
            EndpointName,
            Confirm("Confirm that those rules are removed, and that their undelivered events are discarded."),
            (cli, name, confirm) => cli.ShowAsync(cli.Admin.S3Events.RemoveEndpointAsync(name, confirm, cli.Token))
        );

    private static Command DefineBacklogList() =>
        Define("ls", "Count the undelivered events of each bucket and endpoint.", cli =>
            cli.ShowAsync(cli.Admin.S3Events.ListBacklogsAsync(cli.Token), FormatBacklogs)
        );

    private static Command DefineDiscard() =>
        Define(
            "discard",
            "Discard the events that a bucket has not delivered to an endpoint.",
            Text("bucket", "Name of the bucket."),
            EndpointName,
            Text("--key KEY", "Discard only the events of this key."),
            Confirm("Confirm that the endpoint never gets these events."),
            (cli, bucket, endpoint, key, confirm) =>
                cli.ShowAsync(cli.Admin.S3Events.DiscardAsync(bucket, endpoint, key, confirm, cli.Token))
        );

    private static string? ReadToken(string? path)
    {
        if (path is null)
        {
            return null;
        }

        string token = Encoding.UTF8.GetString(EncryptionCommands.ReadKey(path)).TrimEnd('\r', '\n');
        if (token.Length == 0)
        {
            throw Usage("the bearer token is empty; omit --token-file if the endpoint needs none");
        }

        return token;
    }

    private static string? ReadCas(string? path) => path is null ? null : File.ReadAllText(path);

    /// <summary>A thief may have written any of these texts, so none of them may control the terminal.</summary>
    private static IEnumerable<string> FormatEndpoints(IReadOnlyList<S3Endpoint> endpoints) =>
        TextTable
            .Format("ENDPOINT|URL|TOKEN|CA|USERS|STATE", endpoints, static endpoint =>
                [
                    endpoint.Name,
                    endpoint.Url,
                    endpoint.HasToken ? "yes" : "no",
                    endpoint.HasCa ? "custom" : "system",
                    endpoint.Users.Count == 0 ? "all" : string.Join(',', endpoint.Users),
                    endpoint.IsInEffect ? "active" : "not in effect",
                ]
            )
            .Select(PrintableText.Sanitize);

    private static IEnumerable<string> FormatBacklogs(IReadOnlyList<S3EventBacklog> backlogs) =>
        TextTable
            .Format("BUCKET|ENDPOINT|>EVENTS|OLDEST|KEY OF THE OLDEST", backlogs, static backlog =>
                [backlog.Bucket, backlog.Endpoint, backlog.Events, $"{backlog.Oldest:u}", backlog.OldestKey ?? ""]
            )
            .Select(PrintableText.Sanitize);
}
