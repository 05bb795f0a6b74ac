using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using System.Text.Json.Nodes;
using Cairn.Admin;
using Cairn.Admin.Auth;
using Microsoft.Extensions.Logging;
using CertificateRequest = System.Security.Cryptography.X509Certificates.CertificateRequest;

namespace Cairn.Csi.Enrollment;

/// <summary>
/// Gives each node a key of its own, without any secret that nodes share. The node plugin submits a
/// CertificateSigningRequest, in which the API server records the service account and the node of the submitting pod.
/// The controller takes the client's name from that record alone, so a node cannot obtain the identity of another.
/// </summary>
/// <param name="driver">The driver's name, which is part of the signer's name.</param>
/// <param name="prefix">The prefix of the nodes' client IDs.</param>
internal sealed class NodeEnrollment(KubernetesApi api, string driver, string prefix, TimeProvider time)
{
    private const string NodeNameKey = "authentication.kubernetes.io/node-name";
    private const int MaxIdLength = 64;
    private const int MaxPolls = 120;

    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(1);

    private string Signer => $"{driver}/node";

    /// <summary>
    /// A client ID cannot contain dots, and a node name cannot contain underscores or consecutive dots.
    /// </summary>
    public static string GetClientName(string prefix, string node) =>
        "client."
        + (
            (prefix + node.Replace('.', '_')) switch
            {
                { Length: <= MaxIdLength } id => id,
                var id => $"{id[..(MaxIdLength - 34)]}__{CsiId.Hash(node)}",
            }
        );

    /// <summary>Generates this node's key, and waits for its certificate.</summary>
    /// <exception cref="IOException">The request was denied or not answered.</exception>
    public async Task RequestAsync(string node, string tlsDirectory, CancellationToken token)
    {
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        string pem = new CertificateRequest("CN=node", key, HashAlgorithmName.SHA256).CreateSigningRequestPem();
        JsonNode request = new JsonObject
        {
            ["metadata"] = new JsonObject { ["generateName"] = "cairn-node-" },
            ["spec"] = new JsonObject
            {
                ["signerName"] = Signer,
                ["request"] = Encode(pem),
                ["usages"] = new JsonArray("client auth"),
            },
        };
        string name = (string)(await api.SendAsync(HttpMethod.Post, "", request, token))["metadata"]!["name"]!;
        for (int poll = 0; poll < MaxPolls; poll++)
        {
            await Task.Delay(PollInterval, time, token);
            JsonNode? status = (await api.SendAsync(HttpMethod.Get, $"/{name}", null, token))["status"];
            if (status?["certificate"] is { } certificates)
            {
                AuthAdmin.SaveIdentity(tlsDirectory, GetClientName(prefix, node), key, Decode(certificates));
                return;
            }

            if (
                status?["conditions"]?.AsArray().FirstOrDefault(static c => (string?)c!["type"] != "Approved") is
                { } denial
            )
            {
                throw new IOException($"the certificate signing request {name} was denied: {denial["message"]}");
            }
        }

        throw new IOException(
            $"the certificate signing request {name} was not answered; check the log of the cairn-csi controller"
        );
    }

    /// <summary>Answers requests until it is stopped.</summary>
    /// <param name="account">The user name of the node plugin's service account.</param>
    public async Task ServeAsync(CairnAdmin admin, string account, ILogger logger, CancellationToken stopping)
    {
        for (TimeSpan delay = TimeSpan.Zero; !stopping.IsCancellationRequested; )
        {
            try
            {
                await Task.Delay(delay, time, stopping);
                delay = 2 * PollInterval;
                JsonNode list = await api.SendAsync(
                    HttpMethod.Get,
                    $"?fieldSelector=spec.signerName={Signer}",
                    null,
                    stopping
                );

                // Only a node's newest request still has a pod that waits for it. Answering an older one would revoke
                // that pod's key.
                foreach (
                    JsonNode request in list["items"]!
                        .AsArray()
                        .OfType<JsonNode>()
                        .OrderByDescending(
                            static r => (string?)r["metadata"]!["creationTimestamp"],
                            StringComparer.Ordinal
                        )
                        .DistinctBy(static r => ((string?)r["spec"]!["username"], GetNode(r)))
                        .Where(static r => r["status"]?["conditions"] is null)
                        .ToArray()
                )
                {
                    await AnswerAsync(admin, request, account, logger, stopping);
                }
            }
            catch (Exception e) when (CsiCommandLine.IsExpected(e))
            {
                logger.EnrollmentFailed(e.Message);
                delay = 10 * PollInterval;
            }
            catch (OperationCanceledException) when (stopping.IsCancellationRequested)
            {
                return;
            }
        }
    }

    private static string? GetNode(JsonNode request) => (string?)request["spec"]!["extra"]?[NodeNameKey]?[0];

    private static string Encode(string text) => Convert.ToBase64String(Encoding.UTF8.GetBytes(text));

    private static string Decode(JsonNode bytes) => Encoding.UTF8.GetString(Convert.FromBase64String((string)bytes!));

    private static void AddCondition(JsonNode request, string type, string message) =>
        ((request["status"] ??= new JsonObject())["conditions"] ??= new JsonArray())
            .AsArray()
            .Add(
                (JsonNode)
                    new JsonObject
                    {
                        ["type"] = type,
                        ["status"] = "True",
                        ["reason"] = "CairnController",
                        ["message"] = message,
                    }
            );

    private async Task AnswerAsync(
        CairnAdmin admin,
        JsonNode request,
        string account,
        ILogger logger,
        CancellationToken token
    )
    {
        string name = (string)request["metadata"]!["name"]!;
        string? node = (string?)request["spec"]!["username"] == account ? GetNode(request) : null;
        AddCondition(
            request,
            node is null ? "Denied" : "Approved",
            node is null
                ? $"the requester is not a pod of {account}, or Kubernetes is older than 1.30"
                : $"for node {node}"
        );

        // The update fails if another controller has been faster, so only one of them issues a certificate.
        request = await api.SendAsync(HttpMethod.Put, $"/{name}/approval", request, token);
        if (node is null)
        {
            return;
        }

        try
        {
            string pem = Decode(request["spec"]!["request"]!);
            PublicKey key = CertificateRequest.LoadSigningRequestPem(pem, HashAlgorithmName.SHA256).PublicKey;
            request["status"]!["certificate"] = Encode(
                await admin.Auth.IssueVolumeHostAsync(GetClientName(prefix, node), key, token)
            );
            logger.NodeEnrolled(GetClientName(prefix, node));
        }
        catch (Exception e) when (e is CryptographicException or NotSupportedException || CsiCommandLine.IsExpected(e))
        {
            logger.EnrollmentFailed(e.Message);
            AddCondition(request, "Failed", e.Message);
        }

        await api.SendAsync(HttpMethod.Put, $"/{name}/status", request, token);
    }
}
