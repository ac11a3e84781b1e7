// Prints the first address of each name in the arguments, or the error. Exits with 1 if a lookup failed.
#include <netdb.h>
#include <stdio.h>

int main(int argc, char **argv) {
	int status = 0;
	for (int i = 1; i < argc; i++) {
		struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
		char text[64];
		int err = getaddrinfo(argv[i], NULL, &hints, &found);
		if (err == 0) {
			err = getnameinfo(found->ai_addr, found->ai_addrlen, text, sizeof text, NULL, 0, NI_NUMERICHOST);
			freeaddrinfo(found);
		}
		puts(err == 0 ? text : gai_strerror(err));
		status |= err != 0;
	}
	return status;
}
