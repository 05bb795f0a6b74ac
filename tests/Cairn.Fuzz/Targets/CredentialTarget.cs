using System.Buffers.Text;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Cairn.Admin.Auth;
using Cairn.Admin.Web;
using Cairn.Common;
using Cairn.Control;
using Cairn.Crush;
using Cairn.Fuzz.Inputs;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;

namespace Cairn.Fuzz.Targets;

/// <summary>Certificates, join tokens and login links. No change to one of them yields another identity.</summary>
internal sealed class CredentialTarget : FuzzTarget
{
    private static readonly EntityName Holder = EntityName.Client("admin");

    /// <summary>The only identity that this target's CA has certified. Each process has its own CA.</summary>
    private static readonly Lazy<EntityIdentity> Identity = new(CreateIdentity);

    private static readonly Lazy<string> LoginLink = new(CreateLoginLink);

    private enum Kind
    {
        Certificate,

        /// <summary>
        /// Changes to the valid certificate. A seed cannot contain it, because it differs between processes.
        /// </summary>
        AlteredCertificate,
        JoinToken,

        /// <summary>A join token with arbitrary fields, whose trusted CAs are added by this target.</summary>
        JoinTokenFields,

        /// <summary>Changes to the text of a valid login link.</summary>
        AlteredLoginLink,

        /// <summary>The statement of a login link, which this target signs with a valid key.</summary>
        LoginStatement,
    }

    public override string Name => "credentials";

    public override IEnumerable<byte[]> CreateSeeds()
    {
        Claim claim = new() { Secret = ByteString.CopyFrom(new byte[32]), Entity = "client.host1" };
        Token fields = new()
        {
            Claim = claim.ToByteString(),
            DaemonClaims = { new Claim { Entity = "osd.1", Hosts = { "host1" } }.ToByteString() },
            Fsid = ByteString.CopyFrom(new byte[16]),
            Monitors = { "10.0.0.1:3300", "[fe80::1%eth0]:3300", "mon.example.com:3300" },
            MsMode = "secure",
        };
        byte[] statement = Base64Url.DecodeFromChars(LoginLink.Value.Split('.')[0]);

        yield return new InputWriter()
            .AddChoice(Kind.Certificate)
            .AddRest(Identity.Value.Certificate.RawData)
            .ToArray();
        yield return new InputWriter().AddChoice(Kind.AlteredCertificate).AddUInt16(0).AddByte(0).ToArray();
        yield return new InputWriter().AddChoice(Kind.JoinToken).AddText(FormatJoinToken(fields)).ToArray();
        yield return new InputWriter().AddChoice(Kind.JoinTokenFields).AddMessage(fields).ToArray();
        yield return new InputWriter().AddChoice(Kind.AlteredLoginLink).AddUInt16(0).AddByte(0).ToArray();
        yield return new InputWriter().AddChoice(Kind.LoginStatement).AddRest(statement).ToArray();
    }

    protected override bool Parse(InputReader input)
    {
        byte[] certificate = Identity.Value.Certificate.RawData;
        byte[] link = Encoding.Latin1.GetBytes(LoginLink.Value);
        return input.ReadChoice<Kind>() switch
        {
            Kind.Certificate => VerifyCertificate(input.ReadRest()),
            Kind.AlteredCertificate => VerifyCertificate(Alter(certificate, input)),
            Kind.JoinToken => ParseJoinToken(input.ReadText()),
            Kind.JoinTokenFields => ParseJoinToken(FormatJoinToken(input.ReadMessage<Token>())),
            Kind.AlteredLoginLink => VerifyLoginLink(Encoding.Latin1.GetString(Alter(link, input))),
            _ => VerifyLoginLink(SignLoginStatement(input.ReadRest())),
        };
    }

    /// <summary>
    /// Returns a copy with the changes in the input, each of which is a position and the bits to flip there.
    /// </summary>
    private static byte[] Alter(byte[] original, InputReader input)
    {
        byte[] altered = [.. original];
        while (!input.IsAtEnd)
        {
            int position = input.ReadUInt16() % altered.Length;
            altered[position] ^= input.ReadByte();
        }

        return altered;
    }

    private static string CreateLoginLink()
    {
        OsdMap map = new() { Fsid = Guid.Empty, Crush = CrushMap.CreateDefault() };
        return LoginToken.Create(Identity.Value, "client.operator", map);
    }

    private static EntityIdentity CreateIdentity()
    {
        DirectoryInfo directory = Directory.CreateTempSubdirectory("cairn-fuzz-");
        try
        {
            using ClusterCa ca = ClusterCa.Create(directory.FullName, Guid.Empty, TimeProvider.System);
            using ECDsa key = ClusterCa.GenerateKey();
            Credential credential = new(Holder, Generation: 7);
            using X509Certificate2 certificate = ca.Sign(
                credential,
                new PublicKey(key),
                ["host1"],
                TimeProvider.System
            );
            return EntityIdentity.Create(Holder, certificate.CopyWithPrivateKey(key), ca.Certificate);
        }
        finally
        {
            directory.Delete(recursive: true);
        }
    }

    /// <summary>Any peer can send a certificate before it has been authenticated.</summary>
    private static bool VerifyCertificate(byte[] der)
    {
        using X509Certificate2? certificate = LoadCertificate(der);
        if (certificate is null)
        {
            return false;
        }

        // The fields are read only if the signature is valid, which the fuzzer cannot arrange, so they are also read
        // here.
        Credential.TryRead(certificate, out _);
        if (!Identity.Value.TryVerify(certificate, out Credential holder, out _))
        {
            return false;
        }

        Require(holder == Identity.Value.Credential, $"the certificate is accepted for {holder}");
        return true;
    }

    private static X509Certificate2? LoadCertificate(byte[] der)
    {
        try
        {
            return X509CertificateLoader.LoadCertificate(der);
        }
        catch (CryptographicException)
        {
            return null;
        }
    }

    private static string FormatJoinToken(Token fields) =>
        JoinTokens.Format(new Token(fields) { TrustedCas = { Identity.Value.TrustedCas.Encode() } });

    private static bool ParseJoinToken(string text)
    {
        Token token;
        try
        {
            token = JoinTokens.ParseToken(text);
        }
        catch (AdminException)
        {
            return false;
        }

        // The addresses are written to one line of the configuration file.
        string addresses = string.Concat(token.Monitors);
        Require(!addresses.Any(char.IsControl), "the token can add lines to the configuration file");
        return true;
    }

    private static string SignLoginStatement(byte[] statement)
    {
        byte[][] parts = [statement, Identity.Value.Sign(statement), Identity.Value.Certificate.RawData];
        return string.Join('.', parts.Select(static part => Base64Url.EncodeToString(part)));
    }

    private static bool VerifyLoginLink(string text)
    {
        LoginToken? link = LoginToken.Verify(text, Identity.Value);
        if (link is null)
        {
            return false;
        }

        Require(link.Signer == Identity.Value.Credential, $"the link is accepted as signed by {link.Signer}");
        return true;
    }
}
