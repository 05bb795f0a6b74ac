using System.IO.Pipelines;
using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace Cairn.Daemons.Certificates;

/// <summary>
/// Runs a TLS handshake in memory. OpenSSL loads many certificates that it then refuses to use, and which ones depends
/// on its version and on the host's configuration, so only a handshake shows whether a certificate works.
/// </summary>
internal static class TrialHandshake
{
    /// <exception cref="AuthenticationException">A client with default settings cannot connect.</exception>
    public static async Task RunAsync(SslServerAuthenticationOptions serverOptions)
    {
        // Neither side reads after its handshake, so writes must not wait for the reader.
        PipeOptions unlimited = new(pauseWriterThreshold: 0, useSynchronizationContext: false);
        Pipe toServer = new(unlimited);
        Pipe toClient = new(unlimited);

        Task<Exception?> server = RunSideAsync(toServer, toClient, tls => tls.AuthenticateAsServerAsync(serverOptions));
        Task<Exception?> client = RunSideAsync(toClient, toServer, static tls =>
            tls.AuthenticateAsClientAsync(CreateClientOptions())
        );
        Exception? serverFailure = await server;
        Exception? clientFailure = await client;

        Exception? failure = serverFailure ?? clientFailure;
        if (failure is not null)
        {
            throw new AuthenticationException(failure.GetBaseException().Message, failure);
        }
    }

    /// <summary>The client accepts any issuer and any name, because it does not know what real clients trust.</summary>
    private static SslClientAuthenticationOptions CreateClientOptions() =>
        new()
        {
            TargetHost = "localhost",
            AllowTlsResume = false,
            RemoteCertificateValidationCallback = static (_, certificate, _, _) => certificate is not null,
            CertificateChainPolicy = new X509ChainPolicy
            {
                TrustMode = X509ChainTrustMode.CustomRootTrust,
                RevocationMode = X509RevocationMode.NoCheck,
                DisableCertificateDownloads = true,
            },
        };

    /// <returns>The reason why this side's handshake has failed, or null.</returns>
    private static async Task<Exception?> RunSideAsync(Pipe input, Pipe output, Func<SslStream, Task> authenticate)
    {
        try
        {
            DuplexStream transport = new(input.Reader.AsStream(), output.Writer.AsStream());
            await using SslStream tls = new(transport);
            await authenticate(tls);
            return null;
        }
        catch (Exception e)
            when (e is AuthenticationException or IOException or CryptographicException or NotSupportedException)
        {
            return e;
        }
        finally
        {
            // The other side may still be waiting for a message.
            await output.Writer.CompleteAsync();
        }
    }

    private sealed class DuplexStream(Stream input, Stream output) : Stream
    {
        public override bool CanRead => true;

        public override bool CanWrite => true;

        public override bool CanSeek => false;

        public override long Length => throw new NotSupportedException();

        public override long Position
        {
            get => throw new NotSupportedException();
            set => throw new NotSupportedException();
        }

        public override int Read(byte[] buffer, int offset, int count) => input.Read(buffer, offset, count);

        public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
            input.ReadAsync(buffer, cancellationToken);

        public override void Write(byte[] buffer, int offset, int count) => output.Write(buffer, offset, count);

        public override ValueTask WriteAsync(
            ReadOnlyMemory<byte> buffer,
            CancellationToken cancellationToken = default
        ) => output.WriteAsync(buffer, cancellationToken);

        public override void Flush() => output.Flush();

        public override Task FlushAsync(CancellationToken cancellationToken) => output.FlushAsync(cancellationToken);

        public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

        public override void SetLength(long value) => throw new NotSupportedException();
    }
}
