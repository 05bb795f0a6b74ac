using System.Security.Cryptography;
using System.Text;
using System.Xml;

namespace Cairn.S3.Protocol;

/// <summary>
/// A request in the query protocol of IAM and STS: an action and its parameters, in a form body or in the query string.
/// </summary>
/// <remarks>Source: IAM User Guide, "Calling the IAM API using HTTP query requests".</remarks>
internal sealed class QueryRequest
{
    /// <summary>This leaves room for the longest policy, written entirely in escapes.</summary>
    public const int MaxBodyBytes = (64 << 10) - 1;

    private const int MaxParameters = 256;
    private const int MaxValueLength = 2048;
    private const int MaxQuotedLength = 64;

    private readonly Dictionary<string, string> _parameters;
    private readonly S3Request _request;
    private readonly byte[] _body;

    public QueryRequest(S3Request request, byte[] body)
    {
        _request = request;
        _body = body;
        _parameters = new Dictionary<string, string>(request.Query);
        foreach ((string name, string value) in ParseQuery(Encoding.Latin1.GetString(body)))
        {
            Require(_parameters.Count < MaxParameters, InvalidArgument, "The request has too many parameters.");
            if (!_parameters.TryAdd(name, value))
            {
                throw new S3Exception(InvalidArgument, $"The parameter {Shorten(name)} is repeated.");
            }
        }

        foreach ((string name, string value) in _parameters)
        {
            Validate(name, value);
        }

        Action = Find("Action") ?? throw new S3Exception(InvalidAction, "The parameter Action is missing.");
    }

    public string Action { get; }

    /// <summary>Whether a request is for IAM or STS. S3 has no such request.</summary>
    public static bool Matches(S3Request request)
    {
        if (request.Bucket != "" || request.Key != "")
        {
            return false;
        }

        return request.Method == "POST" || (request.Method == "GET" && request.Query.ContainsKey("Action"));
    }

    /// <summary>Limits a client's text that a message repeats.</summary>
    public static string Shorten(string text) =>
        string.Concat(text.Take(MaxQuotedLength).Select(static c => c is >= ' ' and <= '~' ? c : '?'));

    /// <summary>Parses the signature, which must be of version 4, in the headers, and cover the body.</summary>
    /// <param name="service">Either iam or sts.</param>
    public RequestSignature ParseSignature(string service, long nowMs)
    {
        string? header = _request["authorization"];
        Require(
            header is not null && header.HasPrefix($"{SignatureV4.Algorithm} "),
            AccessDenied,
            "The request needs an Authorization header with Signature Version 4."
        );

        string payloadHash = Convert.ToHexStringLower(SHA256.HashData(_body));
        SignatureV4 signature = SignatureV4.FromHeader(_request, header, service, payloadHash, nowMs);
        signature.SessionToken = _request[RequestSignature.SessionTokenHeader];
        return signature;
    }

    /// <summary>Refuses all other parameters, which may ask for something that would not be done.</summary>
    /// <param name="names">The name of a list stands for all of its members.</param>
    public void AllowOnly(IReadOnlyCollection<string> names)
    {
        foreach ((string parameter, string value) in _parameters)
        {
            // Clients send an empty list as its name without a value.
            string name = parameter.Split('.')[0];
            bool isAccepted = name is "Action" or "Version" || names.Contains(name) || value == "";
            Require(isAccepted, InvalidArgument, $"The parameter {Shorten(name)} of {Action} is not supported.");
        }
    }

    public string? Find(string name) => _parameters.GetValueOrDefault(name);

    /// <summary>Returns a parameter that must not be missing or empty.</summary>
    public string Get(string name)
    {
        string? value = Find(name);
        Require(!string.IsNullOrEmpty(value), InvalidArgument, $"The parameter {name} is missing.");
        return value;
    }

    /// <summary>Returns an optional parameter that must be one of the choices.</summary>
    public string? FindChoice(string name, params string[] choices)
    {
        string? value = Find(name);
        bool isValid = value is null || choices.Contains(value);
        Require(isValid, InvalidArgument, $"{name} must be one of {string.Join(", ", choices)}.");
        return value;
    }

    public string GetChoice(string name, params string[] choices) => FindChoice(name, choices) ?? Get(name);

    /// <summary>Returns a Boolean parameter, which is false by default.</summary>
    public bool GetFlag(string name) => FindChoice(name, "true", "false") == "true";

    public int? FindNumber(string name, int min, int max)
    {
        string? text = Find(name);
        if (text is null)
        {
            return null;
        }

        long? number = TryParseNumber(text);
        Require(number >= min && number <= max, InvalidArgument, $"{name} must be a number from {min} to {max}.");
        return (int)number.Value;
    }

    /// <summary>Returns the parameters NAME.member.1, NAME.member.2 and so on.</summary>
    public string[] GetList(string name)
    {
        int count = CountMembers(name);
        return [.. Enumerable.Range(1, count).Select(number => Get($"{name}.member.{number}"))];
    }

    /// <summary>Returns the list Tags, each member of which has a Key and a Value.</summary>
    public Pair[] GetTags()
    {
        int count = CountMembers("Tags");
        Require(count % 2 == 0, InvalidArgument, "Each tag needs a Key and a Value.");
        return [.. Enumerable.Range(1, count / 2).Select(GetTag)];
    }

    private static void Validate(string name, string value)
    {
        // Documents and tokens have limits of their own.
        bool mayBeLong = name is "PolicyDocument" or "AssumeRolePolicyDocument" or "Policy" or "WebIdentityToken";
        if (!mayBeLong && value.Length > MaxValueLength)
        {
            throw new S3Exception(InvalidArgument, $"The parameter {Shorten(name)} is too long.");
        }

        // A stored value that XML cannot represent would break the listings of other clients.
        if (!value.All(static c => XmlConvert.IsXmlChar(c) || char.IsSurrogate(c)))
        {
            throw new S3Exception(InvalidArgument, $"The parameter {Shorten(name)} contains a control character.");
        }
    }

    private Pair GetTag(int number)
    {
        string? value = Find($"Tags.member.{number}.Value");
        Require(value is not null, InvalidArgument, "Each tag needs a Key and a Value.");
        return new Pair { Name = Get($"Tags.member.{number}.Key"), Value = value };
    }

    /// <summary>Counts all parameters below a name, so that a gap in their numbers causes an error.</summary>
    private int CountMembers(string name)
    {
        Require(string.IsNullOrEmpty(Find(name)), InvalidArgument, $"{name} must be a list.");
        return _parameters.Keys.Count(parameter => parameter.HasPrefix($"{name}."));
    }
}
