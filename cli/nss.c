/* Restricts the name lookups of the static binary to the sources that are built into glibc.
 *
 * Static glibc still loads the modules that the host's /etc/nsswitch.conf names. They are linked
 * against the host's glibc, and some crash the process, such as systemd's myhostname. */

#include <nss.h>

__attribute__((constructor)) static void use_built_in_sources(void) {
  __nss_configure_lookup("hosts", "files dns");
  __nss_configure_lookup("passwd", "files");
  __nss_configure_lookup("group", "files");
  __nss_configure_lookup("services", "files");
}
