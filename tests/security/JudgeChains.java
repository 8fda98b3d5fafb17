import java.io.FileInputStream;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

/** Takes pairs of PEM files, a trust store and a client's chain. Prints a line for each: "accepted", or why it is refused. */
public class JudgeChains {
    public static void main(String[] files) throws Exception {
        for (int pair = 0; pair < files.length; pair += 2) {
            KeyStore store = KeyStore.getInstance("PKCS12");
            store.load(null, null);
            for (X509Certificate trusted : read(files[pair])) {
                store.setCertificateEntry("trusted-" + store.size(), trusted);
            }
            TrustManagerFactory factory = TrustManagerFactory.getInstance("PKIX");
            factory.init(store);
            try {
                X509Certificate[] chain = read(files[pair + 1]);
                X509TrustManager manager = (X509TrustManager) factory.getTrustManagers()[0];
                manager.checkClientTrusted(chain, chain[0].getPublicKey().getAlgorithm());
                System.out.println("accepted");
            } catch (CertificateException refusal) {
                System.out.println(refusal.toString().replace('\n', ' '));
            }
        }
    }

    private static X509Certificate[] read(String file) throws Exception {
        try (FileInputStream bytes = new FileInputStream(file)) {
            return CertificateFactory.getInstance("X.509").generateCertificates(bytes).toArray(new X509Certificate[0]);
        }
    }
}
