using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using System.Text.Json.Nodes;
using Cairn.Control;
using Microsoft.Extensions.Logging;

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
    private static readonly TimeSpan ListInterval = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan ListIntervalAfterFailure = TimeSpan.FromSeconds(10);

    private string Signer => $"{driver}/node";

    /// <summary>
    /// Returns the name of a node's client. An ID that would be too long is shortened and ends with a hash.
    /// </summary>
    /// <remarks>
    /// A client ID cannot contain dots, so they become underscores. Different nodes still get different IDs, because a
    /// node name cannot contain underscores or consecutive dots.
    /// </remarks>
    public static string GetClientName(string prefix, string node)
    {
        string id = prefix + node.Replace('.', '_');
        if (id.Length > MaxIdLength)
        {
            string suffix = $"__{CsiId.Hash(node)}";
            id = id[..(MaxIdLength - suffix.Length)] + suffix;
        }

        return $"client.{id}";
    }

    /// <summary>Generates this node's key, and waits for its certificate.</summary>
    /// <exception cref="IOException">The request was denied or not answered.</exception>
    public async Task RequestAsync(string node, string tlsDirectory, CancellationToken token)
    {
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        JsonNode submitted = await api.SendAsync(HttpMethod.Post, path: "", CreateSigningRequest(key), token);

        string certificates = await WaitForCertificatesAsync(GetName(submitted), token);
        VolumeHostIssuer.SaveIdentity(tlsDirectory, GetClientName(prefix, node), key, certificates);
    }

    /// <summary>Polls for the nodes' certificate signing requests and answers them, until it is stopped.</summary>
    /// <param name="account">The user name of the node plugin's service account.</param>
    public async Task ServeAsync(ServiceClient monitors, string account, ILogger logger, CancellationToken stopping)
    {
        // The first poll starts immediately. Later ones wait, and they wait longer after a failure.
        TimeSpan delay = TimeSpan.Zero;
        while (!stopping.IsCancellationRequested)
        {
            try
            {
                await Task.Delay(delay, time, stopping);
                delay = ListInterval;

                await AnswerPendingRequestsAsync(monitors, account, logger, stopping);
            }
            catch (Exception e) when (CsiCommandLine.IsExpected(e))
            {
                logger.EnrollmentFailed(e.Message);
                delay = ListIntervalAfterFailure;
            }
            catch (OperationCanceledException) when (stopping.IsCancellationRequested)
            {
                return;
            }
        }
    }

    private async Task AnswerPendingRequestsAsync(
        ServiceClient monitors,
        string account,
        ILogger logger,
        CancellationToken stopping
    )
    {
        JsonNode[] requests = await ListPendingRequestsAsync(stopping);
        foreach (JsonNode request in requests)
        {
            await AnswerAsync(monitors, request, account, logger, stopping);
        }
    }

    private static string GetName(JsonNode request) => (string)request["metadata"]!["name"]!;

    private static string? GetCreationTime(JsonNode request) => (string?)request["metadata"]!["creationTimestamp"];

    /// <summary>Returns the user that the API server has recorded as the submitter.</summary>
    private static string? GetUser(JsonNode request) => (string?)request["spec"]!["username"];

    /// <summary>Returns the node that the API server has recorded for the submitting pod, or null.</summary>
    private static string? GetNode(JsonNode request) => (string?)request["spec"]!["extra"]?[NodeNameKey]?[0];

    private static bool IsUnanswered(JsonNode request) => request["status"]?["conditions"] is null;

    private static string Encode(string text) => Convert.ToBase64String(Encoding.UTF8.GetBytes(text));

    private static string Decode(JsonNode bytes) => Encoding.UTF8.GetString(Convert.FromBase64String((string)bytes!));

    private static void AddCondition(JsonNode request, string type, string message)
    {
        JsonNode condition = new JsonObject
        {
            ["type"] = type,
            ["status"] = "True",
            ["reason"] = "CairnController",
            ["message"] = message,
        };

        request["status"] ??= new JsonObject();
        JsonNode status = request["status"]!;
        status["conditions"] ??= new JsonArray();
        status["conditions"]!.AsArray().Add(condition);
    }

    private JsonObject CreateSigningRequest(ECDsa key)
    {
        string pem = new CertificateRequest("CN=node", key, HashAlgorithmName.SHA256).CreateSigningRequestPem();
        return new JsonObject
        {
            ["metadata"] = new JsonObject { ["generateName"] = "cairn-node-" },
            ["spec"] = new JsonObject
            {
                ["signerName"] = Signer,
                ["request"] = Encode(pem),
                ["usages"] = new JsonArray("client auth"),
            },
        };
    }

    /// <summary>
    /// Polls a submitted request until the controller has answered it, and returns the certificates in PEM format.
    /// </summary>
    private async Task<string> WaitForCertificatesAsync(string name, CancellationToken token)
    {
        for (int poll = 0; poll < MaxPolls; poll++)
        {
            await Task.Delay(PollInterval, time, token);
            JsonNode request = await api.SendAsync(HttpMethod.Get, $"/{name}", body: null, token);
            JsonNode? status = request["status"];

            JsonNode? certificates = status?["certificate"];
            if (certificates is not null)
            {
                return Decode(certificates);
            }

            JsonNode? denial = FindDenial(status);
            if (denial is not null)
            {
                throw new IOException($"the certificate signing request {name} was denied: {denial["message"]}");
            }
        }

        throw new IOException(
            $"the certificate signing request {name} was not answered; check the log of the cairn-csi controller"
        );
    }

    /// <summary>
    /// Returns the condition that says why a request was denied or has failed, or null if there is none.
    /// </summary>
    private static JsonNode? FindDenial(JsonNode? status)
    {
        JsonArray? conditions = status?["conditions"]?.AsArray();
        return conditions?.FirstOrDefault(static condition => (string?)condition!["type"] != "Approved");
    }

    /// <summary>Lists the newest request of each node, unless it has already been answered.</summary>
    private async Task<JsonNode[]> ListPendingRequestsAsync(CancellationToken token)
    {
        JsonNode list = await api.SendAsync(
            HttpMethod.Get,
            $"?fieldSelector=spec.signerName={Signer}",
            body: null,
            token
        );
        IEnumerable<JsonNode> requests = list["items"]!.AsArray().OfType<JsonNode>();

        // Only a node's newest request still has a pod that waits for it. Answering an older one would revoke that
        // pod's key.
        IEnumerable<JsonNode> newestFirst = requests.OrderByDescending(GetCreationTime, StringComparer.Ordinal);
        IEnumerable<JsonNode> newestPerNode = newestFirst.DistinctBy(static r => (GetUser(r), GetNode(r)));
        return [.. newestPerNode.Where(IsUnanswered)];
    }

    /// <summary>
    /// Approves or denies a Kubernetes certificate signing request, and issues the certificate for an approved one.
    /// Each step edits the request's JSON and then writes it back to the API.
    /// </summary>
    private async Task AnswerAsync(
        ServiceClient monitors,
        JsonNode request,
        string account,
        ILogger logger,
        CancellationToken token
    )
    {
        string name = GetName(request);

        // Only a pod of the node plugin's service account can enroll, and only for the node on which it runs.
        string? node = GetUser(request) == account ? GetNode(request) : null;
        if (node is null)
        {
            AddCondition(
                request,
                "Denied",
                $"the requester is not a pod of {account}, or Kubernetes is older than 1.30"
            );
            await api.SendAsync(HttpMethod.Put, $"/{name}/approval", request, token);
            return;
        }

        // The update fails if another controller has been faster, so only one of them issues a certificate.
        AddCondition(request, "Approved", $"for node {node}");
        JsonNode approved = await api.SendAsync(HttpMethod.Put, $"/{name}/approval", request, token);

        await IssueCertificateAsync(monitors, approved, node, logger, token);
        await api.SendAsync(HttpMethod.Put, $"/{name}/status", approved, token);
    }

    /// <summary>
    /// Issues the certificate for an approved request, and stores either it or the failure in the request's status.
    /// </summary>
    private async Task IssueCertificateAsync(
        ServiceClient monitors,
        JsonNode approved,
        string node,
        ILogger logger,
        CancellationToken token
    )
    {
        try
        {
            PublicKey key = ReadRequestedKey(approved);
            string client = GetClientName(prefix, node);

            string certificates = await monitors.VolumeHosts.IssueAsync(client, key, token);
            approved["status"]!["certificate"] = Encode(certificates);
            logger.NodeEnrolled(client);
        }
        catch (Exception e) when (e is CryptographicException or NotSupportedException || CsiCommandLine.IsExpected(e))
        {
            logger.EnrollmentFailed(e.Message);
            AddCondition(approved, "Failed", e.Message);
        }
    }

    /// <summary>Returns the key to certify. Kubernetes requires spec.request, so it is always present.</summary>
    private static PublicKey ReadRequestedKey(JsonNode request)
    {
        string pem = Decode(request["spec"]!["request"]!);
        return CertificateRequest.LoadSigningRequestPem(pem, HashAlgorithmName.SHA256).PublicKey;
    }
}
